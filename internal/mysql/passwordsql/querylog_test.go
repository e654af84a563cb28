package passwordsql

import (
	"context"
	"errors"
	"io"
	"testing"

	"kingbus/internal/mysql/wire"
)

// session counts its statements, and answers each with err.
type session struct {
	maria bool
	err   error
	count int
}

func (s *session) MariaDB() bool { return s.maria }

func (s *session) Exec(context.Context, string) (wire.OK, error) {
	s.count++
	return wire.OK{}, s.err
}

// TestHide: only a plain password turns the logs off, and only a lost connection is an error.
func TestHide(t *testing.T) {
	const change = "CHANGE MASTER TO MASTER_PASSWORD = 'p'"
	for _, c := range []struct {
		session
		sql     string
		want    int
		wantErr error
	}{
		{session{maria: true}, change, 2, nil},
		{session{maria: true}, "CREATE USER u IDENTIFIED BY 'P'", 2, nil},
		{session{maria: true}, "ALTER USER u IDENTIFIED VIA parsec USING PASSWORD('p')", 2, nil},
		{session{maria: true}, "CREATE USER u IDENTIFIED BY PASSWORD '*00'", 0, nil},
		{session{}, "CREATE USER u IDENTIFIED BY 'p'", 0, nil},
		{session{maria: true, err: wire.Errorf(1227, "you need SUPER")}, change, 2, nil},
		{session{maria: true, err: io.EOF}, change, 1, io.EOF},
	} {
		if err := Hide(t.Context(), &c.session, "STOP SLAVE", c.sql); c.count != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
