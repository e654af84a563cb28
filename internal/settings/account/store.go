package account

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// Store has the accounts of the cluster that this node has applied, and the accounts in the node's
// own settings. It is safe for concurrent use, and need not be closed.
type Store struct {
	settings meta.Keeper
	own      []Account
	log      *slog.Logger
	table    *meta.View[*Table]
}

var _ wire.Accounts = (*Store)(nil)

// NewStore returns a Store. own has the accounts in the node's settings. An account of the cluster
// replaces an own account with the same name.
func NewStore(settings meta.Keeper, log *slog.Logger, own ...Account) *Store {
	s := &Store{settings: settings, own: own, log: log}
	s.table = meta.NewView(settings, s.read)
	return s
}

// Table returns the current accounts.
func (s *Store) Table() *Table { return s.table.Now() }

// Watch calls changed at once, and after each change of the settings, until ctx is done or the node stops.
func (s *Store) Watch(ctx context.Context, changed func()) {
	var err error
	for now := s.settings.Settings(); err == nil; now, err = s.settings.AwaitSettings(ctx, now.Revision) {
		changed()
	}
}

func (s *Store) read(now meta.Settings) *Table {
	accounts := append([]Account(nil), s.own...)
	for key, value := range now.Values {
		if !strings.HasPrefix(key, KeyPrefix) {
			continue
		}
		a, err := Decode(value)
		if err != nil {
			s.log.Error("account cannot be used on this node; it may run an older kingbus than the others",
				"account", strings.TrimPrefix(key, KeyPrefix), "error", err)
			continue
		}
		if err := a.addReads(now.Values[ReadsKey(a.User, a.Host)]); err != nil {
			s.log.Error("an account has fewer privileges on this node; it may run an older kingbus than the others",
				"error", err)
		}
		accounts = append(accounts, a)
	}
	return NewTable(accounts...)
}

// Account implements wire.Accounts.
func (s *Store) Account(user, address string) (wire.Account, bool) {
	t := s.Table()
	decoy := t.decoys.Verifier(user) // also for existing names, so that both take the same time
	a, ok := t.Find(user, address)
	if !ok || a.Locked {
		return wire.Account{Verifier: decoy}, false
	}
	return wire.Account{Verifier: a.Verifier.Or(a.Retained), RequireTLS: a.RequireTLS, Host: a.Host, ID: a.ID}, true
}

// Privileges returns the current privileges of an account, or none if it was dropped.
func (s *Store) Privileges(user, host string, id uint64) Privileges {
	return s.Current(user, host, id).Privileges
}

// Current returns the account of a session as it is now. It is zero if the account was dropped.
func (s *Store) Current(user, host string, id uint64) Account {
	if a, there := s.Table().Get(user, host); there && a.ID == id {
		return a
	}
	return Account{}
}

// WithReadsPassword returns the change of the settings that gives a login for reads a new password.
func (s *Store) WithReadsPassword(now meta.Settings, l Login) map[string]json.RawMessage {
	values := map[string]json.RawMessage{}
	for _, a := range s.read(now).All() {
		if a.ReadsLogin.User == l.User {
			a.ReadsLogin = l
			values[Key(a.User, a.Host)] = a.Encode()
		}
	}
	return values
}

// ErrOwn is returned for a change of an account that is in the node's own settings.
var ErrOwn = errors.New("the account is in the settings of the node (--replica-user): " +
	"change it there, or create an account with another name in the cluster")

// Own reports whether an account exists only in the node's own settings.
func (s *Store) Own(user, host string) bool {
	if _, there := s.settings.Settings().Values[Key(user, host)]; there {
		return false
	}
	return slices.ContainsFunc(s.own, func(a Account) bool { return a.User == user && a.Host == host })
}

// Change creates, changes or drops an account.
type Change struct {
	Account
	Drop bool
}

// Change applies the changes that decide returns for the current accounts. Either all are applied,
// or none. If another caller changes accounts at the same time, Change calls decide again. It
// returns errors of decide unchanged.
func (s *Store) Change(ctx context.Context, decide func(*Table) ([]Change, error)) error {
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		changes, err := decide(s.read(now))
		if err != nil {
			return nil, err
		}
		values := map[string]json.RawMessage{}
		for _, c := range changes {
			if s.Own(c.User, c.Host) {
				return nil, fmt.Errorf("%s: %w", c.Name(), ErrOwn)
			}
			var account, reads json.RawMessage
			if !c.Drop {
				account, reads = c.Encode(), c.EncodeReads()
			}
			values[Key(c.User, c.Host)] = account
			if key := ReadsKey(c.User, c.Host); reads != nil || now.Values[key] != nil {
				values[key] = reads
			}
		}
		return values, nil
	})
}
