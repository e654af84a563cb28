package mysqlctl

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
)

// fullDisk is a MySQL that cannot create the temporary table for information_schema.plugins.
type fullDisk struct{ Client }

func (fullDisk) MariaDB() bool { return false }

func (fullDisk) Query(_ context.Context, sql string) (*wire.Result, error) {
	switch {
	case strings.Contains(sql, "information_schema.plugins"):
		return nil, &wire.Error{Code: 1114, Message: "The table '/tmp/#sql1_2_0' is full"}
	case strings.Contains(sql, "AS uuid"):
		return &wire.Result{Columns: []wire.Column{{Name: "uuid"}}, Rows: [][][]byte{{[]byte("the-uuid")}}}, nil
	}
	return &wire.Result{}, nil
}

// TestStateWithFullDisk: a server with a full disk has a state, which a fence needs, but is no candidate.
func TestStateWithFullDisk(t *testing.T) {
	st, err := Conn{Client: fullDisk{}}.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	full := func(obstacle string) bool { return strings.Contains(obstacle, "its disk is full") }
	if st.UUID != "the-uuid" || !slices.ContainsFunc(st.Obstacles, full) {
		t.Errorf("got %+v, want the UUID, and the disk as an obstacle", st)
	}
}
