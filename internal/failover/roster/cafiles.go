package roster

import (
	"context"
	"fmt"
	"path"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// CAFilesKey is the setting with the CAFiles.
const CAFilesKey = formats.CAFilesKey

// maxCAFiles limits that list, because nothing removes the file of a machine that is gone.
const maxCAFiles = 256

// CAFile is a copy of the cluster's CA on the machine of a server.
type CAFile struct {
	// Server is the name of a managed server. It may also be the result of Machine, because `kingbus server install`
	// can run before the server has a name, or any data.
	Server string `json:"server"`
	Path   string `json:"path"`
	// CA is the fingerprint of the CA's key.
	CA string `json:"ca"`
	// Clients has short fingerprints of the site's roots in the server's ssl_ca, with blanks between them. These CAs
	// verify the certificates of clients. It is "" if they are unknown.
	Clients string `json:"clients,omitempty"`
}

// Machine names a server by its variables hostname and port. No name of a managed server has a slash.
func Machine(hostname, port string) string { return hostname + "/" + port }

// Check returns an error if a field has an invalid value.
func (f CAFile) Check() error {
	if !path.IsAbs(f.Path) || path.Base(f.Path) != mysqlctl.ClusterCAFile || len(f.Path) > 511 { // the limit of MySQL
		return fmt.Errorf("the path %.80q must be absolute, and end with /%s", f.Path, mysqlctl.ClusterCAFile)
	}
	if f.Server == "" || len(f.Server) > 300 || f.CA == "" || len(f.CA) > 100 || len(f.Clients) > 8<<10 {
		return fmt.Errorf("the file %.80q needs a server, and the fingerprint of its CA", f.Path)
	}
	return nil
}

// CAFiles has the newest file last.
type CAFiles []CAFile

// Of returns the newest file for one of the names of a server, or the zero value.
func (all CAFiles) Of(names ...string) CAFile {
	for _, f := range slices.Backward(all) {
		if slices.Contains(names, f.Server) {
			return f
		}
	}
	return CAFile{}
}

// CAFiles returns where the machines of the servers have the cluster's CA. A recovery keeps the list, because the
// machines may have survived.
func (r *Roster) CAFiles() (all CAFiles) {
	lenient(r.Values[CAFilesKey], &all)
	return all
}

// Expected returns what applications may have verified at the source. A recovery keeps it, because they expect the same
// of a new server.
func (r *Roster) Expected() (e health.Expected) {
	lenient(r.Values[formats.ExpectedKey], &e)
	return e
}

// PutCAFile replaces the file of a server.
func (s *Store) PutCAFile(ctx context.Context, f CAFile) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		all := append(slices.DeleteFunc(now.CAFiles(), func(old CAFile) bool { return old.Server == f.Server }), f)
		return Change{CAFilesKey: meta.Encode(all[max(0, len(all)-maxCAFiles):])}, nil
	})
}

// ForgetCAFile removes a file that its server could not use.
func (s *Store) ForgetCAFile(ctx context.Context, f CAFile) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		rest := slices.DeleteFunc(now.CAFiles(), func(other CAFile) bool { return other == f })
		return Change{CAFilesKey: meta.Encode(rest)}, nil
	})
}
