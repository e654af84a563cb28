package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/stream"
)

// Restore restores MySQL servers to a moment in the past. *restore.Restorer implements it.
type Restore interface {
	Plan(ctx context.Context, s mysqlctl.Server, to restore.Moment) (restore.Plan, error)
	Step(
		ctx context.Context, s mysqlctl.Server, end binlog.Position, how restore.Options, begin bool,
	) (restore.Progress, error)
}

func restoredServer(r api.RestoredServer) (mysqlctl.Server, error) {
	s := mysqlctl.Server{Host: r.Host, Port: r.Port, User: r.User, Password: r.Password, CA: r.CA}
	s.Name = "server"
	if err := s.Check(); err != nil {
		return s, &failure{code: api.CodeBadRequest, err: err}
	}
	s.Name = s.Address()
	return s, nil
}

// accepting returns the context for the logins at a restored server.
func accepting(ctx context.Context, r api.RestoredServer) context.Context {
	return trust.Accepting(ctx, strings.Split(r.AcceptKeys, ","))
}

// restoreOptions returns how the server is restored.
func restoreOptions(r api.RestoredServer, backup, skip string) (how restore.Options, err error) {
	if how.Backup, err = restore.ParseBackup(backup); err != nil {
		return how, fail(api.CodeBadRequest, "backup_gtids: "+err.Error())
	}
	if how.Skip, err = gtid.ParseAnySet(skip); err != nil {
		return how, fail(api.CodeBadRequest, "skip_gtids: "+err.Error())
	}
	how.History = r.History
	if r.ReplicateFrom == "" {
		return how, nil
	}
	if how.From.Host, how.From.Port, err = input.Server(r.ReplicateFrom, 3307); err != nil {
		return how, fail(api.CodeBadRequest, "replicate_from: "+err.Error())
	}
	return how, nil
}

// MomentOf returns the moment of a request. If it names none, the options are still set.
func MomentOf(p api.PlanRestore) (to restore.Moment, err error) {
	named := 0
	var ok bool
	if to.Time, ok = when(p.Time, p.SecondsAgo); !to.Time.IsZero() {
		named++
	}
	if p.BeforeGTID != "" {
		named++
		if to.GTID, err = gtid.ParseAnyGTID(p.BeforeGTID); err != nil {
			return to, fail(api.CodeBadRequest, err.Error())
		}
	}
	if to.Options, err = restoreOptions(p.Server, p.BackupGTIDs, p.SkipGTIDs); err != nil {
		return to, err
	}
	to.Relative = p.SecondsAgo != nil
	if to.Latest = p.Latest; to.Latest {
		named++
	}
	if !ok || named != 1 {
		return to, fail(api.CodeBadRequest,
			`the body has to name one moment: "time", "seconds_ago", "before_gtid" or "latest"`)
	}
	return to, nil
}

func (s *Server) planRestore(ctx context.Context, _ *http.Request, ask api.PlanRestore) (restore.Plan, string, error) {
	server, err := restoredServer(ask.Server)
	if err != nil {
		return restore.Plan{}, "", err
	}
	to, err := MomentOf(ask)
	if err != nil {
		return restore.Plan{}, "", err
	}
	plan, err := s.cfg.Restore.Plan(accepting(ctx, ask.Server), server, to)
	return plan, "", refused(err)
}

func (s *Server) restore(
	ctx context.Context, _ *http.Request, ask api.RestoreServer,
) (restore.Progress, string, error) {
	server, err := restoredServer(ask.Server)
	if err != nil {
		return restore.Progress{}, "", err
	}
	if ask.End.File == "" {
		return restore.Progress{}, "", fail(api.CodeBadRequest, `the body lacks "end", the end of the plan`)
	}
	how, err := restoreOptions(ask.Server, ask.BackupGTIDs, ask.SkipGTIDs)
	if err != nil {
		return restore.Progress{}, "", err
	}
	how.Doubts, how.JudgeAfter = ask.Doubts, ask.JudgeAfter
	far, err := s.cfg.Restore.Step(accepting(ctx, ask.Server), server, ask.End, how, ask.Begin)
	what := ""
	if ask.Begin || far.Done {
		what = fmt.Sprintf("restore the server %s up to %s, done: %v", server.Address(), ask.End, far.Done)
	}
	return far, what, refused(err)
}

// refused adds the next step to the reason why a server is not restored.
func refused(err error) error {
	if why := (*restore.Refusal)(nil); errors.As(err, &why) {
		if errors.Is(err, stream.ErrNotYet) {
			return &failure{api.CodeNotFound, err, why.Next}
		}
		return &failure{api.CodeConflict, err, why.Next}
	}
	return err
}
