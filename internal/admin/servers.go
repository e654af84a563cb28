package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive/backups"
)

// Servers manages the MySQL servers for the API.
type Servers interface {
	Rewinds
	Comparisons
	List(ctx context.Context) ([]fleet.Listed, error)
	Poll(ctx context.Context) ([]fleet.Listed, error)
	Roles(ctx context.Context) ([]fleet.Listed, error)
	Pause(ctx context.Context, length time.Duration) error
	Examine(ctx context.Context, s mysqlctl.Server) (mysqlctl.Server, error)
	Add(ctx context.Context, s mysqlctl.Server) error
	Remove(ctx context.Context, name string) error
	Switch() (*roster.Switch, error)
	Start(ctx context.Context, want roster.Switch, now time.Time) (roster.Switch, error)
	HandOver(ctx context.Context, name string) (roster.Handover, error)
	Attach(ctx context.Context, name string) error
	Rebuild(ctx context.Context, name string, lose gtid.Set) (rejoin.Rebuild, error)
	ForceCopy(ctx context.Context, name string, lose gtid.Set, since rejoin.Baseline) (rejoin.Rebuild, error)
	DryRebuild(ctx context.Context, name string, force bool) (rejoin.Rebuild, error)
	PlanRebuild(ctx context.Context, name string) (rejoin.Rebuild, error)
	Accepted() health.Accepted
	Accept(ctx context.Context, findings health.Findings) error
	EndDrifts(ctx context.Context, matches func(backups.Drift) bool, how backups.DriftEnd) (backups.Drifts, error)
	Revoke(ctx context.Context, id string) error
	WriteSurplus(ctx context.Context, name string, w io.Writer) error
	DryRun(ctx context.Context, want roster.Switch) (roster.Switch, error)
	Warnings(ctx context.Context, name string) []string
}

// isPrimary tells load balancers whether the server at an address is the source.
func (s *Server) isPrimary(w http.ResponseWriter, r *http.Request) {
	s.verdict(w, r.PathValue("address") == s.cfg.Primary(), "this server is not the source")
}

// replicasAge is how long the answer to load balancers about replicas is cached. It limits the
// number of queries to the servers.
const replicasAge = 2 * time.Second

// replicasTime limits how long the servers may take to answer. Load balancers often wait only a second,
// and one server that is down must not make all replicas seem to be down.
const replicasTime = 800 * time.Millisecond

// isReplica tells load balancers whether the server at an address is managed and replicates. The answer
// is for other requests, too, so it does not depend on whether the client of this one still waits.
func (s *Server) isReplica(w http.ResponseWriter, r *http.Request) {
	s.balanced.Lock()
	defer s.balanced.Unlock()
	if time.Since(s.balanced.at) > replicasAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), replicasTime)
		defer cancel()
		s.balanced.replicas, s.balanced.stale = map[string]bool{}, map[string]string{}
		list, err := s.cfg.Servers.Roles(ctx)
		if err != nil {
			s.fail(w, err)
			return
		}
		for _, l := range list {
			if !l.Source && s.cfg.Starves != nil && s.cfg.Starves(l.Read()) {
				l.Stale = "replicas receive nothing during an emergency; read from the source"
			}
			s.balanced.stale[l.Address()] = l.Stale
			s.balanced.replicas[l.Address()] = !l.Source && !l.Inconsistent && l.State != nil && l.State.Replicating
		}
		s.balanced.at = time.Now()
	}
	if why := s.balanced.stale[r.PathValue("address")]; why != "" {
		s.verdict(w, false, why)
		return
	}
	s.verdict(w, s.balanced.replicas[r.PathValue("address")], "this server is not a managed server that replicates")
}

// verdict answers "yes", or 503 with the reason.
func (s *Server) verdict(w http.ResponseWriter, yes bool, otherwise string) {
	if !yes {
		s.fail(w, fail(api.CodeUnavailable, otherwise))
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	fmt.Fprintln(w, "yes")
}

const (
	maxSwitch = time.Hour
	// warningsTime limits how long a switchover waits for its warnings.
	warningsTime = 3 * time.Second
)

func (s *Server) servers(r *http.Request) ([]fleet.Listed, error) {
	return s.cfg.Servers.List(r.Context())
}

func (s *Server) addServer(ctx context.Context, _ *http.Request, server mysqlctl.Server) (string, error) {
	if err := server.Check(); err != nil {
		return "", &failure{code: api.CodeBadRequest, err: err}
	}
	server, err := s.cfg.Servers.Examine(ctx, server)
	if err != nil {
		return "", &failure{api.CodeConflict, err, "check the address, the user and the password"}
	}
	return fmt.Sprintf("manage the server %s at %s", server.Name, server.Address()), s.cfg.Servers.Add(ctx, server)
}

func (s *Server) rebuildServer(
	ctx context.Context, r *http.Request, ask api.RebuildServer,
) (far rejoin.Rebuild, _ string, err error) {
	name := r.PathValue("name")
	switch {
	case ask.DryRun:
		far, err = s.cfg.Servers.DryRebuild(ctx, name, ask.ForceCopy)
		return far, "", refusedPlan(err)
	case ask.ForceCopy != (ask.Baseline != nil && ask.Baseline.Started > 0):
		return far, "", fail(api.CodeBadRequest, "send force_copy together with baseline, which a dry run returns")
	case ask.ForceCopy:
		far, err = s.cfg.Servers.ForceCopy(ctx, name, ask.Lose, *ask.Baseline)
	default:
		far, err = s.cfg.Servers.Rebuild(ctx, name, ask.Lose)
	}
	return far, fmt.Sprintf("rebuild the server %s from %q, done: %v", name, far.From, far.Done), err
}

func (s *Server) handOver(ctx context.Context, _ *http.Request, ask api.PrepareStop) (roster.Handover, string, error) {
	done, err := s.cfg.Servers.HandOver(ctx, ask.Server)
	return done, "prepare a stop: " + done.Text(), refusedPlan(err)
}

func (s *Server) planRebuild(r *http.Request) (rejoin.Rebuild, error) {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	plan, err := s.cfg.Servers.PlanRebuild(ctx, r.PathValue("name"))
	return plan, refusedPlan(err)
}

// refusedPlan gives the refusal of a rebuild's plan, or of a handover, its code.
func refusedPlan(err error) error {
	if err != nil && !errors.Is(err, roster.ErrNoServer) {
		return &failure{code: api.CodeConflict, err: err}
	}
	return err
}

// surplus sends the transactions of a managed server that kingbus lacks, as a binlog file.
func (s *Server) surplus(r *http.Request) (download, error) {
	name := r.PathValue("name")
	return download{name + "-surplus.binlog", func(out io.Writer) error {
		return s.cfg.Servers.WriteSurplus(r.Context(), name, out)
	}}, nil
}

func (s *Server) lastSwitch(*http.Request) (roster.Switch, error) {
	sw, err := s.cfg.Servers.Switch()
	if err == nil && sw == nil {
		err = fail(api.CodeNotFound, "the source was never switched")
	}
	if err != nil {
		return roster.Switch{}, err
	}
	return *sw, nil
}

func (s *Server) switchSource(
	ctx context.Context, _ *http.Request, ask api.SwitchSource,
) (roster.Switch, string, error) {
	limit := time.Duration(ask.Seconds * float64(time.Second))
	if limit == 0 {
		limit = roster.SwitchoverTime
	}
	if ask.To == "" && !ask.Failover || limit < 0 || limit > maxSwitch {
		return roster.Switch{}, "", fail(api.CodeBadRequest,
			"the request names no server, or its time limit is negative or more than an hour")
	}
	if ask.Force && (!ask.Failover || ask.Promoted) {
		return roster.Switch{}, "", fail(api.CodeBadRequest, "force is only for a failover")
	}
	want := roster.Switch{
		To: ask.To, Failover: ask.Failover, Promoted: ask.Promoted, LockOut: ask.LockOut, Older: ask.Older,
		Force: ask.Force, Despite: ask.Despite, Seconds: limit.Seconds(),
	}
	if err := want.CheckDespite(); err != nil {
		return roster.Switch{}, "", &failure{code: api.CodeBadRequest, err: err}
	}
	source := s.snapshot().Source
	var warnings []string
	if v := source.Verdict; ask.Failover && v != nil && v.Loss.Code != verdict.LossNothing {
		warnings = []string{"what the failover loses: " + v.Loss.Text}
	}
	facts := factsOf(source)
	rehearses := ask.DryRun && facts.Linked && !ask.Force // its warnings say that no failover would begin
	if !rehearses {
		if err := s.refuseLoss(ctx, want, facts); err != nil {
			return roster.Switch{}, "", &failure{api.CodeConflict, err, "see docs/failover.md#overrule-a-refusal"}
		}
	}
	if ask.DryRun {
		sw, err := s.cfg.Servers.DryRun(ctx, want)
		if err != nil {
			return roster.Switch{}, "", &failure{code: api.CodeConflict, err: err}
		}
		sw.Warnings = append(sw.Warnings, warnings...)
		sw.Error = strings.Join(sw.Warnings, "; ")
		return sw, "", nil
	}
	if !ask.Failover && !ask.Promoted { // otherwise, applications wait
		ctx, cancel := context.WithTimeout(ctx, warningsTime)
		warnings = s.cfg.Servers.Warnings(ctx, ask.To)
		cancel()
	}
	started, err := s.cfg.Servers.Start(ctx, want, time.Now())
	started.Warnings = append(started.Warnings, warnings...)
	return started, fmt.Sprintf("switch the source to %q, failover: %v", ask.To, ask.Failover), err
}

// refuseLoss returns an error for a failover that can lose confirmed commits, unless the operator has accepted that.
// It also looks for the other obstacles, so that the command in the error works.
func (s *Server) refuseLoss(ctx context.Context, want roster.Switch, facts verdict.Facts) error {
	why := facts.UnacceptedLoss()
	if why == "" || !facts.Managed || !want.Failover || want.Promoted || want.Overrules(verdict.LossRefusal) {
		return nil
	}
	switch {
	case facts.Linked && !want.Force:
		why, want.Force = why+". The source answers: use `kingbus switchover NAME`, which loses no writes", true
	case !facts.Linked && facts.MayHaveMore():
		why += ". If you can, start the source, which loses nothing"
	}
	want.Despite = append(want.Despite, verdict.LossRefusal)
	sw, err := s.cfg.Servers.DryRun(ctx, want)
	if err != nil {
		return fmt.Errorf("%s. So a failover needs --despite %s. Also, %w", why, verdict.LossRefusal, err)
	}
	return want.Offer(fmt.Errorf("%s can become the source, but %s", sw.To, why), want.To, verdict.LossRefusal)
}
