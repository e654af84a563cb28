package backup

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
)

// The record of a failed backup is not encrypted, so it cannot quote an error, which may name a table. This file
// gives each refusal a reason in fixed words.

// reasonOf returns why a server was refused, or "" if the error does not say that.
func reasonOf(err error) string {
	var own datacopy.Refusal
	var found *health.Refused
	switch {
	case errors.As(err, &own):
		return own.Reason
	case errors.As(err, &found):
		return "it has the finding " + found.Findings[0].ID
	case errors.Is(err, wire.ErrUntrusted):
		return "it has not proven who it is by its TLS key"
	case wire.LoginDenied(err):
		return "it has denied the login"
	case errors.Is(err, restore.ErrUnarchived):
		return "it has transactions that the archive lacks"
	case errors.Is(err, disaster.ErrNoFiles):
		return "the archive has no binlog yet"
	case errors.Is(err, errElsewhere):
		return "it is a MariaDB on another machine"
	case errors.Is(err, errUnattached):
		return "it is neither the source nor a replica with data"
	case errors.Is(err, datacopy.ErrNoTransactions):
		return "it has no GTIDs"
	case errors.Is(err, archived.ErrUnexamined):
		return archived.ErrUnexamined.Error()
	case errors.As(err, new(*restore.Refusal)):
		return "its GTIDs do not fit the binlog in the archive"
	}
	return ""
}

// refusedDonor is why one server of --from is not copied. The text of the error names the server.
type refusedDonor struct {
	name string
	error
}

// noDonor says why no server is copied.
type noDonor []refusedDonor

func (n noDonor) Error() string { return errors.Join(n.Unwrap()...).Error() }

func (n noDonor) Unwrap() (all []error) {
	for _, r := range n {
		all = append(all, r.error)
	}
	return all
}

// reasons returns the Server and the Cause of a backups.Failure.
func (n noDonor) reasons() (server, cause string) {
	var all []string
	for _, r := range n {
		cause = cmp.Or(reasonOf(r.error), "it could not be reached or checked")
		all = append(all, fmt.Sprintf("%.60s, because %s", r.name, cause))
	}
	if len(n) == 1 {
		return n[0].name, "the server was refused, because " + cause
	}
	return "", fmt.Sprintf("all servers were refused: %.500s", strings.Join(all, "; "))
}
