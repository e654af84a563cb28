package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
)

// A statement keeps its locks while it waits for an acknowledgement, or for a commit that does. These
// were seen with MySQL 8.0, 8.4 and 9.7:
//
//	GRANT, other account statements        block logins, SHOW VARIABLES, SHOW STATUS, COM_REGISTER_SLAVE
//	SET GLOBAL binlog_checksum, gtid_mode  block logins, SHOW VARIABLES, @@GLOBAL.x, SHOW BINARY LOGS
//	a rotation of the binlog               blocks SHOW BINARY LOGS
//
// Pings, user variables, GET_LOCK and both dump commands always work. A link over the standby session
// sends nothing else to a MySQL server. MariaDB blocks only its list of files: see marialist.go.

// CanBlockLogins reports whether the version of a source has these locks.
func CanBlockLogins(src stream.Source) bool { return version.Of(src.Version).MySQLAtLeast(5, 7, 0) }

// LockedAdvice is the next step if no login at a MySQL server with semi-sync ends, and no node has a standby
// session. MySQL sends no greeting in that state, so it looks like a frozen server.
const LockedAdvice = "logins at the source hang, and no node has a session left. " + dialer.HangAdvice

// MayBeLocked reports whether LockedAdvice applies to this node.
func (p *Puller) MayBeLocked() bool {
	src := p.cfg.Stream.Status().Source
	return CanBlockLogins(src) && mayAwaitAcks(src) &&
		p.cfg.Dialer.Hangs(net.JoinHostPort(p.cfg.Host, strconv.Itoa(int(p.cfg.Port))))
}

// mayAwaitAcks reports whether a source has the semi-sync plugin. It may have been enabled since the last link.
func mayAwaitAcks(src stream.Source) bool {
	_, _, installed := instance.Of(src.Variables, false).SemiSyncWords()
	return installed
}

// connect sets the connection of the link. It prefers a new one, which has the present password and the
// present server behind the address. It takes the standby session if the source is full, or does not
// reply. It respects any other refusal.
func (s *session) connect(ctx context.Context) (err error) {
	if s.ready != nil && answers(ctx, s.ready) {
		s.c = s.ready
		s.limitStatements(s.patience())
		return nil
	}
	err = s.blocked
	if patience := s.patience(); err == nil && patience > 0 {
		hurried, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if s.c, err = dialLink(hurried, s.cfg); err == nil {
			s.limitStatements(patience)
			return nil
		}
		if hurried.Err() == nil && !IsFull(err) && !IsSilent(err) {
			return err
		}
	}
	if err != nil {
		if s.c, s.advance = s.cfg.Standby.takeAdvance(ctx, s.cfg); s.c == nil {
			s.c = s.cfg.Standby.take(ctx)
		}
		if s.c != nil {
			s.p.here().Warn("a new connection to the source does not work; using the standby session", "error", err)
			s.onStandby, s.p.locked = true, true // the wait for the list of files could end the session
			return nil
		}
	}
	s.c, err = s.p.connect(ctx)
	return err
}

// IsSilent reports whether an attempt has failed without any sign of life from the source.
func IsSilent(err error) bool { return err != nil && !isProblem(err) && !wire.Alive(err) }

// patience returns how long to wait for a reply before the standby session is taken, or 0 if it must not
// be taken. A link that cannot store events would use it up.
func (s *session) patience() time.Duration {
	if s.cfg.Stream.Status().Node.Full {
		return 0
	}
	var login time.Duration // it is long at a distant source
	if a := s.cfg.Standby.advanceFor(s.cfg); a != nil {
		login = a.took
	} else if last := s.cfg.Standby.fresh(); last != nil {
		login = last.login
	} else {
		return 0
	}
	return lockedAfter + min(2*login, 3*lockedAfter)
}

// limitStatements limits each statement before the dump, because a lock can be taken after the login.
func (s *session) limitStatements(patience time.Duration) {
	if s.limited = patience > 0 && recallable(standingOf(s.cfg.Stream.Status())); s.limited {
		s.c.Conn().SetTimeouts(patience, queryTimeout)
	}
}

// wasBlocked reports whether the session has ended at the limit of limitStatements.
func (s *session) wasBlocked(err error) bool {
	return s.limited && errors.Is(err, os.ErrDeadlineExceeded)
}

// recallable reports whether the stream has the facts of a server that has the locks above.
func recallable(here standing) bool {
	_, kingbus := here.source.Variables[kingbusVariable]
	return !here.fresh && !kingbus && CanBlockLogins(here.source)
}

// recall returns the facts of a standby session: advance, or else those that the last link has recorded.
// The session cannot refresh them itself, because any such query could block it.
//
// They may be out of date. The source checks the position and the GTIDs of the request, the receiver
// compares the format description, and the asker ends the link if the rest has changed. Claims about
// semi-sync come only from the asker.
func (t *talk) recall(here standing, advance *facts) *facts {
	f, src := advance, here.source
	if f == nil {
		f = &facts{
			version: src.Version, uuid: src.UUID, serverID: src.ServerID, clockAhead: src.ClockAhead,
			logBin: true, gtidMode: strings.ToUpper(src.Variables["gtid_mode"]), variables: maps.Clone(src.Variables),
			executed: here.executed, purged: src.Purged, locked: true,
		}
	}
	f.recalled, f.previous, f.anonymous, t.recalled = true, t.previous, t.anonymous, f.variables
	return f
}

// doubt turns the finding that the source has diverged into a temporary error, if it rests on the few
// facts of a standby session. The next connection has all facts, and may find a way to continue.
func (s *session) doubt(err error) error {
	var p *Problem
	if s.onStandby && !s.progress && errors.As(err, &p) && p.Diverged {
		return fmt.Errorf("cannot continue over the standby session: %w", cmp.Or(p.Err, errors.New(p.Reason)))
	}
	return err
}

// Reach is Probe, but also succeeds if the source replies only to the standby session. Then locked is true.
// It takes no longer than Probe to find a source that is frozen or killed.
func (p *Puller) Reach(ctx context.Context, first time.Duration) (locked bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probed := make(chan error, 1)
	go func() { probed <- p.Probe(ctx, first) }()
	var late <-chan time.Time // a source without semi-sync keeps no locks, so its login is only slow
	if mayAwaitAcks(p.cfg.Stream.Status().Source) {
		late = time.After(lockedAfter)
	}
	select {
	case err = <-probed:
		locked = IsSilent(err) && p.cfg.Standby.replies(ctx)
	case <-late:
		if locked = p.cfg.Standby.replies(ctx); locked {
			cancel()
		}
		err = <-probed
	}
	if locked {
		return true, nil
	}
	return false, err
}
