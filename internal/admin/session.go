package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/admin/api"
)

// Sessions of the console. A browser cannot send the token with each request, and must not keep it. So it
// exchanges the token, or a code that `kingbus console` has made, for a cookie. A session can only read, and
// cannot begin another one, which would last longer.
//
// Sessions are in the memory of the node, and end with it. The cookie's name is random for each process,
// because a browser shares the cookies of a host between all its ports, and with them between the nodes
// that run there or are forwarded there.
const (
	codeTime = time.Minute
	// sessionIdle and sessionTime are how long a session lasts without a request, and at all.
	sessionIdle = time.Hour
	sessionTime = 12 * time.Hour
	// maxCodes and maxSessions limit the memory. The oldest ones are dropped first. The read-only
	// token has limits of its own, so that it cannot end the sessions of administrators.
	maxCodes    = 100
	maxSessions = 1000
)

type sessions struct {
	cookie string
	now    func() time.Time

	mu    sync.Mutex
	codes []login
	open  []login
}

// login is a code or a session. It is known by the hash of its secret.
type login struct {
	secret [sha256.Size]byte
	identity
	began time.Time
	used  time.Time
}

func newSessions(now func() time.Time) *sessions {
	return &sessions{cookie: "kingbus_" + rand.Text()[:8], now: now}
}

// add adds a login to a list, and returns its secret. The list keeps at most that many logins with
// the same rights.
func (s *sessions) add(list *[]login, most int, id identity) string {
	secret, now := rand.Text(), s.now()
	*list = append(*list, login{sha256.Sum256([]byte(secret)), id, now, now})
	for i, l := range slices.Backward(*list) {
		if l.rights != id.rights {
			continue
		}
		most--
		if most < 0 {
			*list = slices.Delete(*list, i, i+1)
			break
		}
	}
	return secret
}

// code returns a code for one login.
func (s *sessions) code(id identity) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(&s.codes, maxCodes, id)
}

// redeem exchanges a code for its identity.
func (s *sessions) redeem(code string) identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	want := sha256.Sum256([]byte(code))
	for i, c := range s.codes {
		if c.secret == want {
			s.codes = append(s.codes[:i:i], s.codes[i+1:]...)
			if s.now().Sub(c.began) < codeTime && c.valid() {
				return c.identity
			}
			break
		}
	}
	return identity{}
}

// begin opens a session, and returns the value of its cookie.
func (s *sessions) begin(id identity) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(&s.open, maxSessions, id)
}

// of returns the identity of the session that the request belongs to. end ends the session.
func (s *sessions) of(r *http.Request, end bool) identity {
	c, err := r.Cookie(s.cookie)
	if err != nil {
		return identity{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	want, now := sha256.Sum256([]byte(c.Value)), s.now()
	for i := range s.open {
		l := &s.open[i]
		if l.secret != want {
			continue
		}
		if end || now.Sub(l.used) >= sessionIdle || now.Sub(l.began) >= sessionTime || !l.valid() {
			s.open = append(s.open[:i:i], s.open[i+1:]...)
			return identity{}
		}
		l.used = now
		return l.identity
	}
	return identity{}
}

func (s *Server) loginCode(ctx context.Context, _ *http.Request, _ api.None) (api.LoginCode, string, error) {
	if callerOf(ctx).session {
		return api.LoginCode{}, "", fail(api.CodeForbidden, "a session of the console cannot begin another one")
	}
	code := s.sessions.code(callerOf(ctx).reading())
	return api.LoginCode{Code: code, Seconds: int(codeTime.Seconds())}, "", nil
}

// login begins a session, and sets its cookie.
func (s *Server) login(w http.ResponseWriter, r *http.Request, l api.Login) error {
	c := callerOf(r.Context())
	id := c.identity
	switch {
	case l.Code != "":
		id = s.sessions.redeem(l.Code)
	case l.Token != "":
		id = s.identify(r, strings.TrimSpace(l.Token))
	case c.session:
		id = identity{}
	}
	trailOf(r.Context()).loggedIn(id)
	if id.rights == api.MayNothing {
		s.refused.note(refusedToken, c.from)
		if conn := connOf(r.Context()); conn != nil {
			conn.Failed(s.stopping)
		}
		refusal := &failure{
			api.CodeUnauthorized, errLogin, "run `kingbus console` for a new address, or give your token",
		}
		if l.Code == "" && l.Token != "" {
			refusal = &failure{
				api.CodeUnauthorized, errors.New("the token is wrong"),
				"check it, or run `kingbus console` for an address that logs you in",
			}
		}
		return cmp.Or[error](id.denial, refusal)
	}
	http.SetCookie(w, s.cookie(s.sessions.begin(id.reading()), 0))
	return nil
}

func (s *Server) logout(w http.ResponseWriter, r *http.Request) {
	if err := checkJSON(r); err != nil {
		s.fail(w, err)
		return
	}
	s.sessions.of(r, true)
	http.SetCookie(w, s.cookie("", -1))
	w.WriteHeader(http.StatusNoContent)
}

func (s *Server) cookie(value string, age int) *http.Cookie {
	return &http.Cookie{
		Name: s.sessions.cookie, Value: value, Path: "/", MaxAge: age, HttpOnly: true, Secure: s.cfg.TLS != nil,
		SameSite: http.SameSiteStrictMode,
	}
}
