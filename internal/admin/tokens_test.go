package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/token"
	"kingbus/test/kit/audittest"
)

// holder is a client with a token.
type holder struct {
	token, proof string
	local        bool
}

// want sends a request, such as "GET /", and checks the status. It returns the body.
func (h holder) want(t *testing.T, s *Server, status int, request, body string) string {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", asJSON)
	r.Header.Set(api.ProofHeader, h.proof)
	api.Authorize(r, h.token)
	if h.local {
		r.RemoteAddr = "127.0.0.1:5"
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if w.Code != status {
		t.Errorf("%s by %+v: %d, want %d: %.300s", request, h, w.Code, status, w.Body)
	}
	return w.Body.String()
}

func newToken(t *testing.T, s *Server, body string) holder {
	t.Helper()
	var created api.CreatedToken
	text := holder{token: testToken}.want(t, s, 200, "POST /api/v1/tokens", body)
	if err := json.Unmarshal([]byte(text), &created); err != nil {
		t.Fatal(err)
	}
	return holder{token: created.Token}
}

func wantSession(t *testing.T, s *Server, cookie *http.Cookie, status int) {
	t.Helper()
	if w := browse(s, "GET", "/api/v1/status", "", cookie); w.Code != status {
		t.Errorf("the session gets %d, want %d", w.Code, status)
	}
}

const (
	aLook   = "GET /api/v1/status"
	aRead   = "GET /api/v1/binlogs/current"
	aChange = "POST /api/v1/cluster/nodes/n2/lead"
)

// TestNamedTokens: a token has its rights until it expires or is revoked, and so have its sessions and codes.
func TestNamedTokens(t *testing.T) {
	now, settings, log := time.Unix(2000, 0), &keeper{}, audittest.New()
	s := newServerWith(t, func(c *Config) {
		c.Now, c.Tokens, c.Audit = func() time.Time { return now }, token.NewStore(settings), log.Audit
	})
	ann, brief := newToken(t, s, `{"name":"ann"}`), newToken(t, s, `{"name":"b","read_only":true,"seconds":30}`)
	ann.want(t, s, 409, "POST /api/v1/tokens", `{"name":"b"}`)
	ann.want(t, s, 400, "POST /api/v1/tokens", `{"name":"`+ann.token+`"}`)
	ann.want(t, s, 404, "DELETE /api/v1/tokens/"+ann.token, "")
	ann.want(t, s, 204, aChange, "")
	brief.want(t, s, 403, aRead, "")
	brief.want(t, s, 403, "POST /api/v1/tokens", `{"name":"c"}`)
	stored := brief.want(t, s, 200, "GET /api/v1/tokens", "") + string(meta.Encode(settings.Settings().Values)) +
		log.Want(t, `action=downloadBinlog who="token b" from=192.0.2.1:1234 result=denied`)
	if strings.Contains(stored, ann.token[len(ann.token)-20:]) {
		t.Errorf("the secret is in %s", stored)
	}

	ofAnn, ofBrief := enter(t, s, code(t, s, ann.token)), enter(t, s, code(t, s, brief.token))
	unused := code(t, s, ann.token)
	wantSession(t, s, ofBrief, 200)
	now = now.Add(30 * time.Second)
	brief.want(t, s, 401, aLook, "")
	log.Want(t, `action=logIn who="token ann"`, `action=getStatus who="token b" from=192.0.2.1:1234 result=denied`)
	wantSession(t, s, ofBrief, 401)
	wantSession(t, s, ofAnn, 200)

	newToken(t, s, `{"name":"b"}`).want(t, s, 204, "DELETE /api/v1/tokens/ann", "")
	newToken(t, s, `{"name":"ann"}`)
	s.cfg.ReadToken = func() string { return ann.token }
	ann.want(t, s, 401, aLook, "")
	wantSession(t, s, ofAnn, 401)
	holder{}.want(t, s, 401, "POST /api/v1/console/session", unused)
}

// TestTokensCutOff: a node that may have missed a revocation lets named and shared tokens only read. Commands on
// the node still work, so an operator can repair the cluster.
func TestTokensCutOff(t *testing.T) {
	const local = "the local token"
	cutOff := false
	s := newServerWith(t, func(c *Config) {
		c.CutOff, c.LocalToken = func() bool { return cutOff }, func() string { return local }
	})
	ann := newToken(t, s, `{"name":"ann"}`)
	session := enter(t, s, code(t, s, ann.token))
	cutOff = true
	for _, h := range []holder{ann, {token: testToken}, {token: testToken, proof: local}} {
		for _, request := range []string{aChange, "POST /api/v1/passwords/read", "POST /api/v1/source/emergency"} {
			if got := h.want(t, s, 503, request, "{}"); !strings.Contains(got, "on the node") {
				t.Errorf("%s: the refusal names no way on: %s", request, got)
			}
		}
		h.want(t, s, 200, aLook, "")
		h.want(t, s, 200, aRead, "")
	}
	wantSession(t, s, session, 200)
	holder{token: testToken, proof: local, local: true}.want(t, s, 204, aChange, "")
	holder{token: local, local: true}.want(t, s, 204, aChange, "")
	cutOff = false
	ann.want(t, s, 204, aChange, "")
	holder{token: testToken}.want(t, s, 204, aChange, "")
}

// TestSharedTokensOff: only named tokens, commands on the node and a join keep working.
func TestSharedTokensOff(t *testing.T) {
	const share, local = "PATCH /api/v1/shared-tokens", "the local token"
	s := newServerWith(t, func(c *Config) {
		c.ReadToken, c.LocalToken = func() string { return readToken }, func() string { return local }
		c.Joining = func(claim string) string { return map[string]string{"claim": "n4"}[claim] }
	})
	shared, reader := holder{token: testToken}, holder{token: readToken}
	session := enter(t, s, code(t, s, testToken))
	shared.want(t, s, 409, share, `{"shared":"off"}`)
	ann := newToken(t, s, `{"name":"ann"}`)
	shared.want(t, s, 400, share, `{}`)
	shared.want(t, s, 204, share, `{"shared":"read-only"}`)
	shared.want(t, s, 401, aLook, "")
	wantSession(t, s, session, 401)
	reader.want(t, s, 200, aLook, "")
	ann.want(t, s, 204, share, `{"shared":"off"}`)
	joiner := holder{token: testToken, proof: "claim"}
	for h, status := range map[holder]int{
		ann: 204, shared: 401, reader: 401, joiner: 403,
		{testToken, "", true}: 401, {testToken, local, true}: 204, {testToken, local, false}: 401,
		{local, "", true}: 204, {local, "", false}: 401,
		{readToken, local, true}: 403, {"wrong", local, true}: 401, {readToken, "claim", false}: 401,
	} {
		h.want(t, s, status, aChange, "")
	}
	for node, status := range map[string]int{"n4": 204, "n5": 403} {
		joiner.want(t, s, status, "POST /api/v1/cluster/nodes", `{"name":"`+node+`","address":"d:1"}`)
		joiner.want(t, s, status, "POST /api/v1/cluster/nodes/"+node+"/promote", "")
	}
	joiner.want(t, s, 403, aRead, "")
	ann.want(t, s, 204, share, `{"shared":"on"}`)
	shared.want(t, s, 200, aRead, "")
}
