package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

// session is one connection to the source, from the login to its end.
type session struct {
	p   *Puller
	cfg *Config

	c        *wire.Client
	link     hook.Link
	answers  chan binlog.Position // the last position that was acknowledged to the source
	progress bool                 // events of this connection were stored

	// ready is a connection that is already logged in; nil if run must connect.
	ready   *wire.Client
	renewal renewal

	blocked   error  // of a statement that got no reply in the previous session, or nil
	limited   bool   // see limitStatements
	onStandby bool   // c was the standby session
	advance   *facts // of c, if Standby.Advance has opened it

	fileBegun notify.Signal // tells the asker that a new file has begun
}

// run connects, checks the source, and streams its binlog until an error occurs. It always returns
// an error.
func (s *session) run(ctx context.Context) (err error) {
	if s.ready != nil {
		defer func() { _ = s.ready.Close() }()
	}
	if s.untilReached() {
		return ErrUntilReached
	}
	s.p.setState(StateConnecting)
	if err := s.connect(ctx); err != nil {
		return err
	}
	defer func() { _ = s.c.Close() }()
	// From here on, the socket is closed as soon as the leadership ends.
	stop := s.c.Conn().CloseOn(ctx)
	defer stop()
	if len(s.cfg.Hooks.RelayIO) > 0 {
		end, err := s.observe()
		defer end()
		if err != nil {
			return err
		}
	}
	s.p.setState(StateChecking)
	identity := s.cfg.Stream.Status().Identity
	t := &talk{ctx: ctx, c: s.c, cfg: s.cfg, patience: queryTimeout}
	defer func() { s.p.locked = errors.Is(err, errLocked) && !t.locked }()
	f, err := s.facts(t)
	if err != nil {
		return err
	}
	// The plan is made twice. Before the epoch is opened, so that a source that cannot be followed
	// adds nothing to the log. And after, when no entry of an earlier link can still be applied.
	here := standingOf(s.cfg.Stream.Status())
	here.replaced = s.p.replaced
	pl, err := s.firstPlan(t, f, here)
	if err != nil {
		return err
	}
	if err := s.prepareOther(ctx, f, here); err != nil {
		return err
	}
	checksum, err := t.present(f.maria)
	if err != nil {
		return err
	}
	if err := t.register(identity); err != nil {
		return err
	}
	f.noteIdle(here)
	s.keepApplied(ctx, f, here, pl)
	src := sourceOf(s.cfg, f, f.linkID(here, pl))
	link, err := s.cfg.Stream.StartLink(ctx, src)
	if err != nil {
		return err
	}
	resume, err := link.Resume()
	if err != nil {
		return err
	}
	until, reached := watchUntil(s.cfg.Until, resume.Source, resume.Executed)
	if reached {
		return ErrUntilReached
	}
	here = s.resumed(resume, here.source)
	if pl, err = s.secondPlan(t, f, here, resume, link); err != nil {
		return err
	}
	r := receiver{
		link: link, plan: pl, types: resume.Types, newest: resume.Newest, checksum: checksum,
		run: run{buffer: link.Buffer}, until: until,
	}
	r.place(f, here, &resume)
	if err := t.skipTo(pl); err != nil {
		return err
	}
	if f.maria {
		if err := t.replaceLink(identity.ServerID); err != nil {
			return err
		}
	}
	return s.stream(ctx, f, resume, identity, &r)
}

// secondPlan returns the plan for an open epoch. It records a gap if that plan skips purged files, and the source may
// have confirmed commits in them without kingbus.
func (s *session) secondPlan(t *talk, f *facts, here standing, resume stream.Resume, link Link) (plan, error) {
	if err := t.listAgain(f, here); err != nil {
		return plan{}, err
	}
	pl, err := s.finalPlan(t.ctx, f, here, resume)
	if err == nil && pl.purged && (s.cfg.Waited == nil || !s.cfg.Waited(f.id())) {
		err = link.NoteGap(t.ctx)
	}
	return pl, err
}

// finalPlan is makePlan with the checks that read binlog, at the source or in the stream.
func (s *session) finalPlan(ctx context.Context, f *facts, here standing, resume stream.Resume) (plan, error) {
	p, err := makePlan(f, here, s.cfg.Start, s.cfg.maxAsk)
	switch {
	case err != nil || s.cfg.Stored == nil:
	case f.maria:
		if p, err = s.checkFile(ctx, f, p, resume.FormatDescription); err == nil && !f.locked {
			err = s.checkDeleted(ctx, f, here, p)
		}
		if err == nil {
			p.whole, err = s.wholeDomains(ctx, f, here, p)
		}
	case !f.locked:
		p, err = s.withAnonymous(ctx, f, here, p)
	}
	if err == nil && f.maria {
		p, err = s.skipTorn(ctx, f, here, p)
	}
	if err == nil && p.lost != "" {
		s.p.here().Warn(p.lost)
	}
	return p, err
}

// resumed returns the standing after a link has started. last is the source before the link.
func (s *session) resumed(resume stream.Resume, last stream.Source) standing {
	here := standingOf(s.cfg.Stream.Status())
	here.at, here.executed, here.replaced = resume.Source, resume.Executed, s.p.replaced
	here.anonymous, s.p.anonymous = s.p.anonymous, false
	here.lastNamed = s.p.lastNamed
	if here.at.File == "" { // otherwise the stream ends in a file of this server
		here.source = last
	}
	return here
}

// prepareOther does what is needed before the stream follows another server.
func (s *session) prepareOther(ctx context.Context, f *facts, here standing) error {
	if !here.other(f) {
		return nil
	}
	if s.cfg.Partial != nil && s.cfg.Partial(f.id()) {
		return &Problem{
			Kind: KindOtherSource, At: here.at,
			Reason: "this server has replicated with table grants, so it may lack rows whose GTIDs it has",
			Action: "follow another server. If this one has got all data since, `kingbus check` shows how to remove " +
				"its mark",
		}
	}
	if err := s.checkRenamed(ctx, f, here); err != nil {
		return err
	}
	if err := s.checkApplied(ctx, f, here); err != nil {
		return err
	}
	// The clients of another kingbus come to this one with their positions, and may be in later files.
	if _, kingbus := here.source.Variables[kingbusVariable]; kingbus && s.cfg.SkipFiles != nil {
		return s.cfg.SkipFiles(ctx)
	}
	return nil
}

// kingbusVariable is a variable that every kingbus has, and no other server.
const kingbusVariable = "kingbus_acknowledge"

// sourceOf describes the server for the stream, which knows it by the UUID.
func sourceOf(cfg *Config, f *facts, uuid string) stream.Source {
	return stream.Source{
		UUID: uuid, ServerID: f.serverID, Version: f.version, Host: cfg.Host, Port: cfg.Port,
		Variables: f.variables, Purged: f.purged, ClockAhead: f.clockAhead,
	}
}

// place prepares the receiver for the place where the stream continues.
func (r *receiver) place(f *facts, here standing, resume *stream.Resume) {
	if r.plan.newFiles { // the stream's place in the source's former files means nothing in the present ones
		resume.Source, resume.Renumbered = binlog.Position{}, true
	}
	r.canRenumber = !f.maria || here.knowsDomains()
	if here.lastNamed != "" && here.lastNamed == resume.Source.File {
		resume.Renumbered = true
	}
	// For MariaDB, the next plan decides what to do instead.
	r.canReplace = beginsAfter(f, here) || f.maria && here.knowsDomains()
	if resume.Renumbered {
		r.numbers = newRenumbering(*resume, f.maria, r.plan)
		r.numbers.imported = here.imported.Intersect(f.purged)
		r.numbers.beginDomains(f, here, r.plan)
	} else if f.maria {
		r.logged = new(gtid.Set)
		if here.begins.Start == "" { // a new history need not continue the last one
			*r.logged = resume.Executed.Clone()
		}
	}
}

// answers reports whether the source still answers over a connection that was not in use.
func answers(ctx context.Context, c *wire.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	return c.Ping(ctx) == nil
}

// untilReached reports whether the stream already has everything up to Config.Until. That happens
// if the previous leader died before it could report it, and the source may be gone since.
// Positions count only for the same source.
func (s *session) untilReached() bool {
	st, until := s.cfg.Stream.Status(), s.cfg.Until
	if until.At.File != "" && (st.Source.Host != s.cfg.Host || st.Source.Port != s.cfg.Port) {
		until = follow.Until{}
	}
	_, reached := watchUntil(until, st.SourceEnd, st.Executed)
	return reached
}

// facts asks the source for its facts, and checks that it can reach Config.Until.
func (s *session) facts(t *talk) (f *facts, err error) {
	here := standingOf(s.cfg.Stream.Status())
	if !here.fresh {
		t.patience, t.locked, t.resumes = listTimeout, s.p.locked, &here
	}
	if s.onStandby && recallable(here) {
		f = t.recall(here, s.advance)
		s.link.Recalled = f.variables
	} else if f, err = t.facts(); err != nil {
		return nil, err
	}
	s.p.update(func(st *Status) {
		st.Version, st.ServerUUID, st.TLS = f.version, f.uuid, tlsVersion(s.c)
		st.listed(f)
	})
	u := s.cfg.Until
	mariaOnly := u.After.IsMaria() || u.Before.IsMaria()
	if (!u.After.IsEmpty() || !u.Before.IsEmpty()) &&
		(f.maria != mariaOnly || !f.maria && (f.gtidMode == "" || f.gtidMode == "OFF")) {
		return nil, &Problem{
			Kind:   KindStart,
			Reason: "START REPLICA UNTIL names GTIDs of a kind that the source does not have, so they never arrive",
			Action: "STOP REPLICA, and START REPLICA UNTIL SOURCE_LOG_FILE = '…', SOURCE_LOG_POS = …",
		}
	}
	return f, nil
}

// stream requests the binlog and receives it.
func (s *session) stream(ctx context.Context, f *facts, resume stream.Resume, id stream.Identity, r *receiver) error {
	link, pl := r.link, r.plan
	s.p.log.Info("requesting the source's binlog", "file", pl.at.File, "pos", pl.at.Pos,
		"by_gtid", pl.byGTID || pl.byDomain, "version", f.version, "compression", s.c.Conn().Compression().Algorithm)
	s.link.Epoch, s.link.Side = link.Epoch(), s.sides(f, id.ServerID)
	s.link.From = binlog.Position{File: pl.at.File, Pos: pl.ask}
	s.link.Durable, s.link.Served, s.link.Fixed = resume.Source, s.cfg.Stream.Status().End, resume.Renumbered
	requested := make(chan struct{})
	s.link.Silence, s.link.Requested = silence(f, pl, s.cfg.Heartbeat), requested
	for _, o := range s.cfg.Hooks.RelayIO {
		if err := o.BeforeRequest(ctx, &s.link); err != nil {
			return s.explain(err, r)
		}
	}
	if !s.link.Fixed {
		pl.askFrom(s.link.From.Pos, s.cfg.maxAsk)
	}
	if f.maria && !pl.byDomain && pl.at.Pos == binlog.MagicSize+uint64(len(resume.FormatDescription)) {
		// If the file is encrypted, MariaDB sends its START_ENCRYPTION event as if that event was
		// encrypted, too. The result is garbage, so the dump starts earlier.
		pl.askFrom(binlog.MagicSize, s.cfg.maxAsk)
	}
	request := dumpPosition(id.ServerID, pl.at.File, uint32(pl.ask))
	if pl.byGTID {
		request = dumpGTID(id.ServerID, pl.at.File, pl.ask, pl.set)
	}
	conn := s.c.Conn()
	s.limited = false
	s.cfg.Standby.setAdvance(nil)
	conn.SetTimeouts(readTimeout(s.cfg.Heartbeat), queryTimeout)
	if err := s.c.Command(request); err != nil {
		return fmt.Errorf("request the binlog: %w", err)
	}
	if len(s.cfg.Hooks.RelayIO) > 0 { // from now on, the hooks may write
		conn.SplitSequence()
	}
	close(requested)
	s.fileBegun = notify.NewSignal()
	r.s, r.conn, r.plan = s, conn, pl
	r.more = newPoller(conn.NetConn())
	// The format description can be compared only if the source starts in the file where the stream
	// ends.
	if pl.at == resume.Source {
		r.stored = resume.FormatDescription
	}
	r.atFile, r.proposed, r.listed = resume.Source, resume.Source, f.files
	r.hasPrevious = f.atLeast5(7) || f.gtidMode != "OFF"
	s.p.update(func(st *Status) { st.ByGTID = pl.byGTID || pl.byDomain })

	// These goroutines close the connection, which ends the receiver's read: when the link to the
	// stream is lost, when a check of the source fails, or when the connection is to be renewed.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var g errgroup.Group
	end := func(err error) error {
		if err != nil {
			cancel(err)
			_ = conn.Close()
		}
		return err
	}
	g.Go(func() error {
		select {
		case <-link.Lost():
			return end(link.Err())
		case <-ctx.Done():
			return nil
		}
	})
	s.p.upstream.Open()
	defer s.p.upstream.Close()
	g.Go(func() error { return end(s.watch(ctx)) })
	g.Go(func() error { return end((&asker{session: s, was: f}).run(ctx)) })
	err := r.suspectTorn(f, r.receive(ctx))
	if errors.Is(err, ErrUntilReached) {
		err = r.finish(ctx)
	}
	cancel(nil)
	if ended := g.Wait(); ended != nil && !isProblem(err) {
		err = ended
	}
	if lost := link.Err(); lost != nil && !isProblem(err) {
		err = lost
	}
	return s.explain(err, r)
}

// observe tells the hooks about the connection. It returns a function that ends that.
func (s *session) observe() (end func(), err error) {
	ended := make(chan struct{})
	s.answers = make(chan binlog.Position, 1)
	s.link = hook.Link{
		Source: net.JoinHostPort(s.cfg.Host, strconv.Itoa(int(s.cfg.Port))),
		Query:  func(ctx context.Context, sql string) ([][][]byte, error) { return query(ctx, s.c, sql) },
		Send: func(payload []byte) error {
			conn := s.c.Conn()
			conn.SetWriteSequence(0)
			if err := conn.WritePacket(payload); err != nil {
				return err
			}
			return conn.Flush()
		},
		CanSend: func() bool { return s.c.Conn().Writable() },
		Renew:   s.renewal.ask,
		Answered: func(at binlog.Position) {
			for _, o := range s.cfg.Hooks.RelayIO {
				o.AfterAnswer(&s.link, at)
			}
			select { // only the last acknowledgement counts
			case <-s.answers:
			default:
			}
			select {
			case s.answers <- at:
			default:
			}
		},
		Ended: ended,
	}
	started := 0
	for _, o := range s.cfg.Hooks.RelayIO {
		started++
		if err = o.Start(&s.link); err != nil {
			break
		}
	}
	return func() {
		_ = s.c.Close() // so that no hook waits for the socket any longer
		close(ended)
		for _, o := range s.cfg.Hooks.RelayIO[:started] {
			o.AfterReset(&s.link)
			o.Stop(&s.link)
		}
	}, err
}

func isProblem(err error) bool {
	var p *Problem
	return errors.As(err, &p)
}

// readTimeout returns how long a source that sends heartbeats may be silent.
func readTimeout(heartbeat time.Duration) time.Duration {
	return max(4*heartbeat, time.Second)
}

// explain turns a refusal by the source or the stream into a Problem.
func (s *session) explain(err error, r *receiver) error {
	var refusal *wire.Error
	var step interface {
		error
		NextStep() string
	}
	switch {
	case errors.As(err, &step):
		return &Problem{Kind: KindSemiSync, Reason: step.Error(), Action: step.NextStep()}
	case errors.Is(err, stream.ErrDiskFull):
		return &Problem{
			Kind:   KindDiskFull,
			Reason: "no more events can be stored",
			Action: "free space, or shorten the retention; kingbus then continues by itself",
			Err:    err,
		}
	case isProblem(err) || !errors.As(err, &refusal):
		return err
	case wire.IsCode(err, wire.ErSpecificAccessDenied, wire.ErAccessDenied):
		return &Problem{
			Kind:   KindPrivilege,
			Reason: "the account may not replicate: it lacks REPLICATION SLAVE",
			Action: s.cfg.grants(),
			Err:    err,
		}
	case wire.IsCode(err, wire.ErMariaDBReplicaSameID),
		strings.Contains(refusal.Message, "with the same server_uuid"),
		strings.Contains(refusal.Message, "same server_uuid/server_id"):
		return fmt.Errorf("%w: %w", errSameIdentity, err)
	case wire.IsCode(err, wire.ErSourceFatalReadingBinlog):
		return s.explainRefusal(err, refusal.Message, r)
	}
	return err
}

// explainRefusal explains error 1236. Only its message tells the causes apart.
func (s *session) explainRefusal(err error, message string, r *receiver) error {
	switch {
	case r.plan.byGTID &&
		strings.Contains(message, "anonymous transaction when AUTO_POSITION = 1"):
		s.p.anonymous = true
		return fmt.Errorf("the source has transactions without a GTID, so kingbus continues by file and position: %w",
			err)
	case strings.Contains(message, "cannot start in AUTO_POSITION mode"):
		return fmt.Errorf("the source's gtid_mode changed while kingbus connected: %w", err)
	case !r.good && r.plan.at.Pos > binlog.MagicSize &&
		(strings.Contains(message, truncatedText) ||
			strings.Contains(message, "position > file size")):
		return &Problem{
			Kind: KindReset, Diverged: true,
			At:     r.plan.at,
			Reason: "no event begins there any more: the source was reset or restored, or the file is corrupted",
			Err:    err,
			Action: "check that position on the source with mysqlbinlog. If it was, " + newHistory,
		}
	case r.plan.byDomain &&
		strings.Contains(message, "required binlog files have been purged"):
		return &Problem{
			Kind: KindLostHistory, Diverged: true,
			Reason: "the source no longer has the binlog after " + r.plan.after.String() + ", where kingbus ends",
			Err:    err,
			Action: restoreFiles,
		}
	case r.plan.byDomain &&
		(strings.Contains(message, "not in the master's binlog") ||
			strings.Contains(message, "is missing the GTID")):
		return &Problem{
			Kind: KindBehind, Diverged: true,
			Reason: "the source lacks a transaction that kingbus has",
			Err:    err,
			Action: onPurpose + "let the server fetch it from kingbus (CHANGE MASTER TO …, " +
				"MASTER_USE_GTID=slave_pos), or follow another server",
		}
	case strings.Contains(message, "transaction when @@GLOBAL.GTID_MODE"):
		return &Problem{
			Kind: KindRefused, Diverged: true,
			Reason: "the source's gtid_mode was changed before kingbus had read the earlier transactions",
			Action: "set gtid_mode back by one step, to ON_PERMISSIVE or OFF_PERMISSIVE, until kingbus has them. " +
				"Otherwise, " + laterHistory,
			Err: err,
		}
	}
	return &Problem{
		Kind: KindRefused, Diverged: true,
		Reason: "the source refuses to send its binlog",
		Action: "check the source's error log; kingbus retries. If its binlog is corrupted for good, " + laterHistory,
		Err:    err,
	}
}

// errSameIdentity means that another replica with kingbus's server id and uuid has requested the
// binlog.
var errSameIdentity = errors.New("the source ended the link because another replica " +
	"with kingbus's server_uuid connected")

func tlsVersion(c *wire.Client) string {
	if st := c.Conn().TLSState(); st != nil {
		return tls.VersionName(st.Version)
	}
	return ""
}
