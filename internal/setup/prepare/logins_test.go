package prepare

import (
	"strings"
	"testing"

	"kingbus/internal/health"
)

func TestConnectErrors(t *testing.T) {
	for _, c := range []struct {
		limit     string
		assigned  bool
		persisted uint64
		want      string
	}{
		{limit: "100", want: "1000000"},
		{limit: "100", persisted: 5_000_000, want: "5000000"},
		{limit: "18446744073709551615"},
		{limit: "2000000", assigned: true, want: "2000000"},
		{limit: "1000000", assigned: true, persisted: 1_000_000},
	} {
		p := pair()
		s, got := p.source(), ""
		s.Variables[health.ConnectErrors], s.persistedErrors = c.limit, c.persisted
		if c.assigned {
			s.assigned = []string{health.ConnectErrors}
		}
		p.planConnectErrors(s)
		for _, step := range p.Steps {
			got += strings.TrimPrefix(step.SQL[0], "SET PERSIST max_connect_errors = ")
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestLink(t *testing.T) {
	const moves, later = "move the link from stage1 to kingbus", "stage1 is unused from then on"
	for name, c := range map[string]struct {
		change    func(*Plan)
		want, not string
	}{
		"an audit":       {func(*Plan) {}, "stage1 is unused after these steps", later},
		"no link":        {func(p *Plan) { p.view.Connected = false }, moves + " *wait until kingbus follows", later},
		"no write":       {func(p *Plan) { p.source().Variables["init_connect"] = "SET NAMES utf8" }, later, moves},
		"exempt":         {func(p *Plan) { p.exempt = true }, later, moves},
		"moved":          {func(p *Plan) { p.view.User = "kingbus" }, "", "stage1"},
		"no TLS":         {func(p *Plan) { p.view.Plaintext, p.source().tls = true, true }, "CONNECTION_ADMIN", moves},
		"--follow-only":  {func(p *Plan) { p.opts.FollowOnly = true }, "init_connect may write", moves},
		"other accounts": {func(p *Plan) { p.opts.Reads.User = "reads" }, "at each login of reads", later},
		"accepted": {func(p *Plan) {
			for _, f := range p.lacksOf(p.source()) {
				p.view.Accepted = append(p.view.Accepted, f.Acceptance())
			}
		}, later, moves},
	} {
		p := pair()
		p.opts.LinkUser, p.source().Variables["init_connect"] = "stage1", "CALL audit.login"
		c.change(p)
		p.plan()
		text := strings.Join(p.Warnings, "\n")
		for _, step := range p.Steps {
			text += "\n" + step.What
		}
		first, second, _ := strings.Cut(c.want, " *")
		if _, rest, found := strings.Cut(text, first); !found || !strings.Contains(rest, second) ||
			strings.Contains(text, c.not) {
			t.Errorf("%s: want %q, and not %q:\n%s", name, c.want, c.not, text)
		}
	}
}
