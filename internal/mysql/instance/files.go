package instance

import "context"

// readFiles checks the privilege first, because a MariaDB may show no tablespaces without it.
func (s *State) readFiles(ctx context.Context, c Conn) (err error) {
	switch {
	case !s.Controllable(): // no scratch server has such a version
		s.Known &^= Files
		return nil
	case len(s.Grants.Missing("PROCESS")) > 0:
		return deniedError(grantFor(Files, c.MariaDB()))
	}
	if s.Storage, err = s.ReadStorage(ctx, c); err != nil {
		return err
	}
	s.Libraries, err = ReadPlugins(ctx, c)
	return err
}
