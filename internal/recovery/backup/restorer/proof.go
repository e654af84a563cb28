package restorer

import (
	"time"

	"kingbus/internal/storage/archive/backups"
)

// Proof says what tests have shown about the two parts of a restore.
type Proof struct {
	Backup backups.TestState `json:"backup"`
	// Binlog means that tests have replayed all the binlog that the restore needs.
	Binlog bool `json:"binlog"`
	// BinlogUntil is the time up to which they have replayed the binlog after the backup, if they have.
	BinlogUntil time.Time `json:"binlog_until,omitzero"`
}

func proofOf(all []backups.Backup, p Plan) Proof {
	end, found := backups.ProvenFrom(all, p.Backup, p.History)
	return Proof{
		Backup: backups.TestStates(all)[p.Backup], BinlogUntil: end.Committed,
		Binlog: p.Left == 0 || found && !p.End.After(end.Position),
	}
}

// ProofText describes the Proof of a plan.
func (p *Plan) ProofText() string {
	text := "the backup is untested"
	switch p.Proof.Backup {
	case backups.TestPassed:
		text = "the backup is tested"
	case backups.TestDoubted:
		text = "the backup has a doubt that its test could not remove"
	case backups.TestFailed:
		text = "the backup has FAILED its test"
	}
	switch until := p.Proof.BinlogUntil; {
	case p.Left == 0:
		return text
	case p.Proof.Binlog:
		return text + "; the binlog to replay is tested"
	case !until.IsZero():
		return text + "; the binlog is tested only up to " + until.UTC().Format(time.DateTime) + " UTC"
	}
	return text + "; the binlog to replay is untested"
}
