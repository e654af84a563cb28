package server

import "context"

// A session ends when its account no longer admits it. Each node watches the accounts for that. A session also
// checks by itself before each command and each chunk of a dump, so it gets nothing that was committed later.

// revocation returns why the account no longer admits the session, or "".
func (c *session) revocation() string {
	if c.server.cfg.Users == nil {
		return ""
	}
	switch a := c.Account(); {
	case a.User == "":
		return "its account was dropped"
	case a.Locked:
		return "its account was locked"
	case a.RequireTLS && c.ws.TLSState() == nil:
		return "its account now requires TLS"
	}
	return ""
}

// endIfRevoked ends a session that its account no longer admits, and reports whether it is such a session. Any
// goroutine may call it.
func (c *session) endIfRevoked() bool {
	why := c.revocation()
	if why == "" {
		return false
	}
	c.mu.Lock()
	end := !c.mu.revoked && !c.mu.changesAccounts
	c.mu.revoked = c.mu.revoked || end
	c.mu.Unlock()
	if end {
		c.log.Warn("session ended", "reason", why)
		c.kill(false)
	}
	return true
}

func (c *session) setChangesAccounts(does bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.changesAccounts = does
}

// watchAccounts ends revoked sessions that wait, and so would not notice it by themselves.
func (s *Server) watchAccounts(ctx context.Context) {
	s.cfg.Users.Watch(ctx, func() {
		for _, c := range s.list() {
			c.endIfRevoked()
		}
	})
}
