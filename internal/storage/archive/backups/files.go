package backups

import (
	"context"
	"io"
)

// VerifyFiles is Verify, and also passes each file to a function, by its path in the data directory. The function
// need not read the file to its end.
func (s *Store) VerifyFiles(
	ctx context.Context, m Manifest, each func(name string, r io.Reader) error, report Progress,
) error {
	if _, err := s.Details(ctx, m); err != nil {
		return err
	}
	return s.read(ctx, m, func(e entry, r io.Reader) error {
		if !e.mode.IsDir() {
			if err := each(e.name, r); err != nil {
				return err
			}
		}
		return discard(e, r)
	}, report)
}

// Encrypted reports whether the backup will be encrypted.
func (u *Upload) Encrypted() bool { return len(u.store.keys()) > 0 }
