package prepare

import (
	"errors"

	"kingbus/internal/health"
)

// checkRowMetadata refuses to give the source other metadata than the replicas that are not named. No switchover
// could go to them.
func (p *Plan) checkRowMetadata() error {
	if p.changesRowMetadata() && p.partial {
		return errors.New("--full-row-metadata must change all servers together: name each one that " +
			"`kingbus server list` shows")
	}
	return nil
}

func (p *Plan) changesRowMetadata() bool {
	return p.opts.FullRowMetadata && p.source().Variables[health.RowMetadata] != "FULL"
}

// planRowMetadata changes the source. It comes before planSettings, which gives the replicas the same value.
func (p *Plan) planRowMetadata() {
	const line = health.RowMetadata + " = FULL"
	switch s := p.source(); {
	case !p.changesRowMetadata():
	case !s.Has(health.RowMetadata):
		p.warn("%s cannot log the names of columns, because it lacks %s", s.Name, health.RowMetadata)
	case p.followsOnly(s):
		p.owe("set %s on all servers, because kingbus only follows %s", line, s.Name)
	default:
		p.addSQL(s, "log the names and the types of the columns with each change of rows",
			s.Set(health.RowMetadata, "'FULL'"))
		s.Variables[health.RowMetadata] = "FULL"
		if !s.Persists() {
			p.Left = append(p.Left, Left{Finding: health.Finding{
				ID: "binlog_row_metadata", Server: s.Name, Text: "it loses " + line + " when it restarts",
				Config: []string{line},
			}})
		}
	}
}
