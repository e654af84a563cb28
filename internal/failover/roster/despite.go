package roster

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// An operator can overrule some refusals by their codes: see Switch.Despite. No code lets a server become the source
// without all that kingbus has.

// These codes can be overruled, besides verdict.LossRefusal and those of findings.
const (
	// HookCode is the code for a hook that fails.
	HookCode = "hook"
	// MigrationCode is the code for DDL at the source.
	MigrationCode = "migration"
)

// kind is a set of kinds of switch.
type kind uint8

const (
	switchover kind = 1 << iota
	failover
)

const (
	differsCost = "the new source lacks data of the old one, or has other data"
	suspectCost = "the new source may have wrong rows in these tables"
)

// overrulable has the codes, the switches that they apply to, and what it costs to overrule each.
var overrulable = []struct {
	code string
	in   kind
	cost string
}{
	{verdict.LossRefusal, failover, "the new source lacks each confirmed commit that only the old one has"},
	{health.Replication, failover, "kingbus starts its replication, and it applies everything that kingbus has, " +
		"also a statement for which it was stopped"},
	{health.ErrantTransactions, failover, "its errant transactions stay in the data of the new source. Replicas and " +
		"CDC tools get them late, and from a MariaDB perhaps never, so their data can differ, and they can stop"},
	{health.CrashedRelaxed, failover, "the new source may lack confirmed rows, and its replicas can stop or differ"},
	{HookCode, failover, "kingbus goes on if the hook fails, so do its work by hand, such as fencing the old " +
		"source, or moving an address"},
	{health.RowsDiffer, switchover | failover, differsCost},
	{health.MissingTables, switchover | failover, differsCost},
	{health.OtherSettings, switchover | failover, "applications can store other times and texts from then on"},
	{health.SuspectTables, switchover, suspectCost},
	{health.UnverifiedCopy, switchover, suspectCost},
	{health.CrashedTables, switchover, suspectCost},
	{MigrationCode, switchover, "a running migration loses its connection, and can leave the schema half changed"},
}

func (s *Switch) kind() kind {
	if s.Failover {
		return failover
	}
	return switchover
}

// DespiteCodes returns the codes that this kind of switch can overrule.
func (s *Switch) DespiteCodes() (codes []string) {
	for _, x := range overrulable {
		if x.in&s.kind() != 0 {
			codes = append(codes, x.code)
		}
	}
	return codes
}

// costOf returns what it costs to overrule a code, or "" if that is not possible.
func (s *Switch) costOf(code string) string {
	for _, x := range overrulable {
		if x.code == code && x.in&s.kind() != 0 {
			return x.cost
		}
	}
	return ""
}

// CheckDespite returns why the field Despite of a request is invalid.
func (s *Switch) CheckDespite() error {
	if len(s.Despite) > 0 && s.Promoted {
		return errors.New("despite is not for a server that another tool has promoted")
	}
	for _, code := range s.Despite {
		if s.costOf(code) == "" {
			return fmt.Errorf("%.80q cannot be overruled; the codes are %s", code, strings.Join(s.DespiteCodes(), ", "))
		}
	}
	return nil
}

// Overrules reports whether the operator has overruled the refusal with a code.
func (s *Switch) Overrules(code string) bool { return slices.Contains(s.Despite, code) }

func sortedCodes(codes []string) []string { return slices.Compact(slices.Sorted(slices.Values(codes))) }

// Costs returns a warning for each overruled code.
func (s *Switch) Costs() (warnings []string) {
	for _, code := range sortedCodes(s.Despite) {
		warnings = append(warnings, "despite "+code+": "+s.costOf(code))
	}
	return warnings
}

// Offer adds to a refusal the command that overrules its codes, and the cost, if there is such a command. server is ""
// for a failover that chooses one.
func (s *Switch) Offer(refused error, server string, codes ...string) error {
	var costs []string
	for _, code := range sortedCodes(codes) {
		costs = append(costs, s.costOf(code))
	}
	if s.Promoted || len(codes) == 0 || slices.Contains(costs, "") {
		return refused
	}
	words, usual := []string{"kingbus switchover"}, SwitchoverTime
	if s.Failover {
		words, usual = []string{"kingbus failover"}, FailoverTime
	}
	add := func(wanted bool, word string) {
		if wanted {
			words = append(words, word)
		}
	}
	add(server != "", input.Shell(server))
	add(true, "--despite "+strings.Join(sortedCodes(slices.Concat(s.Despite, codes)), ","))
	add(s.Force, "--force")
	add(s.Older && !s.Failover, "--older")
	add(s.LockOut && !s.Failover, "--lock-out")
	add(s.Seconds > usual.Seconds(), fmt.Sprintf("--timeout %.0fs", s.Seconds))
	return fmt.Errorf("%w. To go on anyway, run `%s`. The cost: %s", refused, strings.Join(words, " "),
		strings.Join(slices.Compact(costs), "; "))
}

// storedTerms is the value of TermsKey. It counts only for the switch with its ID.
type storedTerms struct {
	ID      uint64   `json:"id,string"`
	Despite []string `json:"despite,omitempty"`
	Stopped bool     `json:"stopped,omitempty"`
}

// putTerms adds the terms of the switch to a change of the settings.
func (s *Switch) putTerms(values Change) {
	if len(s.Despite) > 0 || s.Stopped {
		values[TermsKey] = meta.Encode(storedTerms{s.ID, s.Despite, s.Stopped})
	}
}

// ReadTerms completes the switch from a value of TermsKey, which may be missing.
func (s *Switch) ReadTerms(value json.RawMessage) {
	var t storedTerms
	if json.Unmarshal(value, &t) != nil || t.ID != s.ID {
		return
	}
	s.Despite, s.Stopped = t.Despite, t.Stopped
}
