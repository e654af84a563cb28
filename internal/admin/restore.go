package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"kingbus/internal/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/restore"
	"kingbus/internal/stream"
)

// Restore restores MySQL servers to a moment in the past. *restore.Restorer implements it.
type Restore interface {
	Plan(ctx context.Context, s mysqlctl.Server, to restore.Moment) (restore.Plan, error)
	Step(
		ctx context.Context, s mysqlctl.Server, end binlog.Position, how restore.Options, begin bool,
	) (restore.Progress, error)
}

// RestoredServer is a MySQL server on which a backup was restored, and an account on it.
type RestoredServer struct {
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
	User     string `json:"user"`
	Password string `json:"password,omitempty"`
	// CA is the path of a file that exists on the node. If set, the server's certificate must be
	// signed by a CA in the file.
	CA string `json:"ca,omitempty"`
	// ReplicateFrom is HOST:PORT at which the server reaches kingbus, if not at the nodes' addresses.
	ReplicateFrom string `json:"replicate_from,omitempty"`
	// History is the number of the history of the moment and of the backup. It is needed only if several
	// histories have the same time or GTIDs.
	History int `json:"history,omitempty"`
}

func (r RestoredServer) server() (mysqlctl.Server, error) {
	s := mysqlctl.Server{Host: r.Host, Port: r.Port, User: r.User, Password: r.Password, CA: r.CA}
	s.Name = "server"
	if err := s.Check(); err != nil {
		return s, &failure{code: CodeBadRequest, err: err}
	}
	s.Name = s.Address()
	return s, nil
}

// PlanRestore is the body of a request for what a restored server will have. It names the moment in
// one way.
type PlanRestore struct {
	Server RestoredServer `json:"server"`
	// Time keeps everything that was committed before this time.
	Time time.Time `json:"time,omitzero"`
	// SecondsAgo does the same for the time that was so long ago by kingbus's clock.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// BeforeGTID keeps everything before this transaction.
	BeforeGTID string `json:"before_gtid,omitempty"`
	// Latest keeps everything that kingbus has.
	Latest bool `json:"latest,omitempty"`
	// BackupGTIDs is the GTID set of the backup, or "server" to confirm the server's gtid_executed.
	// It is required if the server cannot show that its gtid_executed describes its data.
	BackupGTIDs string `json:"backup_gtids,omitempty"`
	// SkipGTIDs is the GTID set of the transactions that the server leaves out.
	SkipGTIDs string `json:"skip_gtids,omitempty"`
}

// options returns how the server is restored.
func (r RestoredServer) options(backup, skip string) (how restore.Options, err error) {
	if how.Backup, err = restore.ParseBackup(backup); err != nil {
		return how, fail(CodeBadRequest, "backup_gtids: "+err.Error())
	}
	if how.Skip, err = gtid.ParseAnySet(skip); err != nil {
		return how, fail(CodeBadRequest, "skip_gtids: "+err.Error())
	}
	how.History = r.History
	if r.ReplicateFrom == "" {
		return how, nil
	}
	if how.From.Host, how.From.Port, err = input.Server(r.ReplicateFrom, 3307); err != nil {
		return how, fail(CodeBadRequest, "replicate_from: "+err.Error())
	}
	return how, nil
}

// Moment returns the moment of the request. If it names none, the options are still set.
func (p PlanRestore) Moment() (to restore.Moment, err error) {
	named := 0
	var ok bool
	if to.Time, ok = when(p.Time, p.SecondsAgo); !to.Time.IsZero() {
		named++
	}
	if p.BeforeGTID != "" {
		named++
		if to.GTID, err = gtid.ParseAnyGTID(p.BeforeGTID); err != nil {
			return to, fail(CodeBadRequest, err.Error())
		}
	}
	if to.Options, err = p.Server.options(p.BackupGTIDs, p.SkipGTIDs); err != nil {
		return to, err
	}
	to.Relative = p.SecondsAgo != nil
	if to.Latest = p.Latest; to.Latest {
		named++
	}
	if !ok || named != 1 {
		return to, fail(CodeBadRequest,
			`the body has to name one moment: "time", "seconds_ago", "before_gtid" or "latest"`)
	}
	return to, nil
}

func (s *Server) planRestore(ctx context.Context, _ *http.Request, body []byte) (any, string, error) {
	ask, err := decode[PlanRestore](body, "a moment and a server")
	if err != nil {
		return nil, "", err
	}
	server, err := ask.Server.server()
	if err != nil {
		return nil, "", err
	}
	to, err := ask.Moment()
	if err != nil {
		return nil, "", err
	}
	plan, err := s.cfg.Restore.Plan(ctx, server, to)
	return plan, "", refused(err)
}

// RestoreServer is the body of a request to restore a server.
type RestoreServer struct {
	Server RestoredServer `json:"server"`
	// End is the end of the plan.
	End binlog.Position `json:"end"`
	// Begin starts the replay, or continues an interrupted one. Without it, the request only looks
	// after a running one.
	Begin bool `json:"begin,omitempty"`
	// BackupGTIDs is the same as in the request for the plan. "begin" checks the server with it.
	BackupGTIDs string `json:"backup_gtids,omitempty"`
	// SkipGTIDs is the same as in the request for the plan. Each request needs it.
	SkipGTIDs string `json:"skip_gtids,omitempty"`
}

func (s *Server) restore(ctx context.Context, _ *http.Request, body []byte) (_ any, what string, err error) {
	ask, err := decode[RestoreServer](body, "a server to restore")
	if err != nil {
		return nil, "", err
	}
	server, err := ask.Server.server()
	if err != nil {
		return nil, "", err
	}
	if ask.End.File == "" {
		return nil, "", fail(CodeBadRequest, `the body lacks "end", the end of the plan`)
	}
	how, err := ask.Server.options(ask.BackupGTIDs, ask.SkipGTIDs)
	if err != nil {
		return nil, "", err
	}
	far, err := s.cfg.Restore.Step(ctx, server, ask.End, how, ask.Begin)
	if ask.Begin || far.Done {
		what = fmt.Sprintf("restore the server %s up to %s, done: %v", server.Address(), ask.End, far.Done)
	}
	return far, what, refused(err)
}

// refused adds the next step to the reason why a server is not restored.
func refused(err error) error {
	if why := (*restore.Refusal)(nil); errors.As(err, &why) {
		if errors.Is(err, stream.ErrNotYet) {
			return &failure{CodeNotFound, err, why.Next}
		}
		return &failure{CodeConflict, err, why.Next}
	}
	return err
}
