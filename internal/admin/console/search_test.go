package console

import (
	"bufio"
	"context"
	"errors"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/search"
	"kingbus/test/kit/scantest"
)

// scripted is a searcher that runs a function.
type scripted struct {
	viewer.Names
	run func(ctx context.Context, req search.Request, emit func(search.Line) error) error
}

func (s scripted) Run(ctx context.Context, req search.Request, _ bool, emit func(search.Line) error) error {
	return s.run(ctx, req, emit)
}

// returning returns a rig whose searches return some lines and an error. It keeps the last request.
func returning(t *testing.T, asked *search.Request, now *time.Time, err error, lines ...search.Line) rig {
	return newServerWith(t, func(cfg *admin.Config) {
		cfg.Now = func() time.Time { return *now }
		cfg.Search = scripted{run: func(_ context.Context, req search.Request, emit func(search.Line) error) error {
			*asked = req
			for _, l := range lines {
				if err := emit(l); err != nil {
					return err
				}
			}
			return err
		}}
	})
}

// recorded returns a rig with a real search in the binlog files of real servers.
func recorded(t *testing.T, names ...string) rig {
	b := &scantest.Binlog{Chunk: 8 << 10}
	for _, name := range names {
		b.Files = append(b.Files, scantest.Goldens(t, name)[0].Data)
	}
	return newServerWith(t, func(cfg *admin.Config) { cfg.Search = &search.Searcher{Binlog: b} })
}

var (
	nextLink  = regexp.MustCompile(`<a rel="next" href="([^"]*)"`)
	matchLink = regexp.MustCompile(`<h2><a href="([^"]*)"`)
	command   = regexp.MustCompile(`(?s)<span class="command"><code>(.*?)</code>`)
)

// all returns the texts that the group of an expression matches in a page.
func all(re *regexp.Regexp, page string) (texts []string) {
	for _, m := range re.FindAllStringSubmatch(page, -1) {
		texts = append(texts, html.UnescapeString(m[1]))
	}
	return texts
}

func TestSearchPages(t *testing.T) {
	s := recorded(t, "97-xa", "maria118-xa")
	follow := func(path string) (found []string, pages int) {
		for next := []string{path}; len(next) > 0; pages++ {
			page := get(s, next[0]).Body.String()
			found, next = append(found, all(matchLink, page)...), all(nextLink, page)
		}
		return found, pages
	}
	want, _ := follow("/console/search?kind=insert&kind=ddl")
	got, pages := follow("/console/search?kind=insert&kind=ddl&limit=3")
	if pages < 3 || !slices.Equal(got, want) || !strings.Contains(got[0], scantest.Name(1)) {
		t.Errorf("%d pages have %q, want %q", pages, got, want)
	}
}

// TestSearchRights: the read-only token gets no data, and cannot guess any.
func TestSearchRights(t *testing.T) {
	s := recorded(t, "97-xa")
	const path = "/console/search?rows=5"
	data := regexp.MustCompile(`<pre>|<table>|name="where"|name="statement"`)
	if page := get(s, path).Body.String(); len(slices.Compact(slices.Sorted(
		slices.Values(data.FindAllString(page, -1))))) != 4 {
		t.Errorf("with the token: %s", page)
	}
	looks := enter(t, s, readToken)
	if page := browse(s, path, looks).Body.String(); data.MatchString(page) || !matchLink.MatchString(page) {
		t.Errorf("with the read-only token: %s", page)
	}
	for _, filter := range []string{"where=@1=1", "statement=%25"} {
		w := browse(s, "/console/search?"+filter, looks)
		if w.Code != http.StatusForbidden || matchLink.MatchString(w.Body.String()) {
			t.Errorf("%s: %d %s", filter, w.Code, w.Body)
		}
	}
	if page := browse(
		s,
		path,
		nil,
	).Body.String(); !strings.Contains(page, `id="login"`) ||
		matchLink.MatchString(page) {
		t.Errorf("without a login: %s", page)
	}
}

// TestSearchInvalid: the page names the wrong field, and keeps the others.
func TestSearchInvalid(t *testing.T) {
	s := recorded(t, "97-xa")
	for query, want := range map[string]string{
		"since=tomorrow": "since: ", "until=12": "until: ", "min-rows=-1": "min-rows: ", "rows=501": "from 0 to 500",
		"limit=0": "from 1 to 50", "before=x": "before: ", "kind=drop": "no kind of change",
		"where=id": "no condition", "asked=x": "asked: ",
	} {
		w := get(s, "/console/search?table=kept&"+query)
		if page := w.Body.String(); w.Code != http.StatusBadRequest || !strings.Contains(textOf(page), want) ||
			!strings.Contains(page, `value="kept"`) {
			t.Errorf("%s: %d %s", query, w.Code, textOf(page))
		}
	}
}

// TestSearchContinues: a page whose time is over says so, and the next one has the same filters and range.
func TestSearchContinues(t *testing.T) {
	var req search.Request
	now, next := time.Unix(2000, 0), binlog.Position{File: "b.000001", Pos: 77}
	s := returning(t, &req, &now, nil,
		search.Line{Note: &search.Note{Text: "a.b has a gap", Incomplete: true}},
		search.Line{Done: &search.Summary{Next: &next, Incomplete: true}})
	page := get(s, "/console/search?since=10m&until=1970-01-01+00:30:00&table=a.b&where=x=1&where=&where=y=2&"+
		"statement=DROP%25&min-rows=7&kind=update").Body.String()
	for _, want := range []string{"Matches may be missing: a.b has a gap", "has not been searched", "Continue"} {
		if !strings.Contains(textOf(page), want) {
			t.Errorf("the page lacks %q: %s", want, textOf(page))
		}
	}
	for range 2 {
		now = now.Add(time.Minute)
		page = get(s, all(nextLink, page)[0]).Body.String()
	}
	if *req.Before != next || *req.SinceSecondsAgo != 720 || req.Until.Unix() != 1800 || req.TimeLimit == 0 ||
		req.Statement != "DROP%" || req.MinRows != 7 || req.Rows != historyRows ||
		!slices.Equal(slices.Concat(req.Tables, req.Kinds, req.Where), []string{"a.b", "update", "x=1", "y=2"}) {
		t.Errorf("%+v", req)
	}
}

// TestSearchFails: a result that breaks off does not look complete.
func TestSearchFails(t *testing.T) {
	s := returning(t, new(search.Request), new(time.Time), errors.New("no disk"), search.Line{Match: &search.Match{}})
	text := textOf(get(s, "/console/search?table=t").Body.String())
	if !strings.Contains(text, "older transactions are missing: no disk") || strings.Contains(text, "matches") {
		t.Error(text)
	}
}

// TestSearchEndsWithThePage: matches arrive while the search runs, and it ends when the client leaves.
func TestSearchEndsWithThePage(t *testing.T) {
	ended := make(chan struct{})
	s := newServerWith(t, func(cfg *admin.Config) {
		cfg.Search = scripted{run: func(ctx context.Context, _ search.Request, emit func(search.Line) error) error {
			defer close(ended)
			err := emit(search.Line{Match: &search.Match{GTID: "0-1-5"}})
			<-ctx.Done()
			return errors.Join(err, ctx.Err())
		}}
	})
	web := httptest.NewServer(s.Handler())
	defer web.Close()
	r, err := http.NewRequestWithContext(t.Context(), "GET", web.URL+"/console/search?table=t", nil)
	if err != nil {
		t.Fatal(err)
	}
	api.Authorize(r, testToken)
	resp, err := web.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(resp.Body); !strings.Contains(lines.Text(), "0-1-5"); {
		if !lines.Scan() {
			t.Fatalf("the page has no match: %v", lines.Err())
		}
	}
	_ = resp.Body.Close()
	<-ended
}

// TestSearchKeepsText: names and values are text in the page, and single words in the command.
func TestSearchKeepsText(t *testing.T) {
	const odd = "\"><img src=x>'; echo $(echo a) `echo b` \\"
	values := []search.Value{{Text: odd + "\x1b\u202e", Inexact: odd}}
	s := returning(t, new(search.Request), new(time.Time), nil,
		search.Line{Note: &search.Note{Text: odd}},
		search.Line{Match: &search.Match{
			GTID:       odd,
			Position:   binlog.Position{File: odd},
			Statements: []search.Statement{{Text: odd}, {Tables: []string{odd}}},
			Tables: []search.Table{{
				Schema: odd, Name: odd, Updated: 1, Columns: []string{odd}, Key: []int{0},
				Rows: []search.Row{{Before: []search.Value{{Text: odd}}, After: values, Changed: []int{0}}},
			}},
		}},
		search.Line{Done: &search.Summary{}})
	page := get(s, "/console/search?"+url.Values{"where": {"a=" + odd}, "statement": {odd}}.Encode()).Body.String()
	if strings.Contains(page, "<img") || strings.ContainsAny(page, "\x1b\u202e") ||
		!strings.Contains(textOf(page), "after [1] "+odd+`\x1b\u202e`) {
		t.Error(page)
	}
	script := `kingbus() { printf '%s\n' "$@"; }; ` + all(command, page)[0]
	words, err := exec.CommandContext(t.Context(), "sh", "-c", script).Output()
	if want := "binlog\nsearch\n--where\na=" + odd + "\n--statement\n" + odd + "\n"; err != nil ||
		string(words) != want {
		t.Errorf("%s has the words %q, %v", script, words, err)
	}
	if page := get(s, "/console/search?where=a=b%03c").Body.String(); command.MatchString(page) {
		t.Errorf("a command has a control character: %q", all(command, page))
	}
}

// TestHistoryLinks: a link selects exactly the key of its row, or is missing.
func TestHistoryLinks(t *testing.T) {
	for _, c := range []struct {
		column string
		value  viewer.Value
		want   string
	}{
		{"id", viewer.Value{Text: "42"}, "id=42"},
		{"a b", viewer.Value{Text: " it's "}, "`a b`=' it''s '"},
		{"a=b", viewer.Value{Text: "null"}, "@1='null'"},
		{"id", viewer.Value{}, "id=''"},
		{"id", viewer.Value{Text: "-1 (255)", Inexact: "sign"}, ""},
		{"id", viewer.Value{Text: "a…", Cut: true}, ""},
		{"id", viewer.Value{Absent: true}, ""},
		{"id", viewer.Value{Text: "a\nb"}, ""},
	} {
		odd := lexer.TableName{Schema: "a.b", Table: "c*`,"}
		table := rowsTable{Columns: []string{c.column}, key: []int{0}, name: odd}
		link, err := url.Parse(table.history([]viewer.Value{c.value}))
		if err != nil || link.Query().Get("where") != c.want {
			t.Fatalf("%+v: %v, %v", c, link, err)
		}
		if c.want == "" {
			continue
		}
		tables, err := search.ParseTables(link.Query()["table"])
		if err != nil || !tables.Match("a.b", "c*`,") || tables.Match("a.b", "cc`,") ||
			(search.Filter{Where: []string{c.want}}).Check() != nil {
			t.Errorf("%+v: %v, %v", c, link, err)
		}
	}
}

// TestSearchRolledBack: a statement that was rolled back does not look like a change.
func TestSearchRolledBack(t *testing.T) {
	for _, text := range []string{"DELETE FROM t", ""} { // a read-only token gets no text
		s := returning(t, new(search.Request), new(time.Time), nil, search.Line{Match: &search.Match{
			Statements: []search.Statement{{Kind: "delete", Text: text, RolledBack: true}},
		}})
		if page := textOf(get(s, "/console/search?table=t").Body.String()); !strings.Contains(page, "rolled back") {
			t.Error(page)
		}
	}
}

func TestSearchAround(t *testing.T) {
	var asked search.Request
	s := returning(t, &asked, new(time.Now()), nil,
		search.Line{Match: &search.Match{GTID: "0-1-5", Connection: 812}},
		search.Line{Around: &search.Burst{
			Of: "0-1-5", Connection: 812, Count: 2, Transactions: []string{"0-1-3", "0-1-5"},
			Tables: []search.Table{{Schema: "blog", Name: "<posts>", Deleted: 7}},
		}},
		search.Line{Around: &search.Burst{Of: "0-1-2", Connection: 9, Unknown: search.UnknownBusy}},
		search.Line{Done: &search.Summary{Matches: 1}})
	page := get(s, "/console/search?table=users").Body.String()
	for _, text := range []string{"connection 812", "committed 2 transactions", "blog.&lt;posts&gt;", "busy"} {
		if !strings.Contains(page, text) {
			t.Errorf("the page lacks %q:\n%s", text, page)
		}
	}
	commands := all(command, page)
	if asked.Around != search.AroundFew || !asked.Readable || len(commands) != 2 ||
		!strings.HasPrefix(commands[0], "kingbus undo 0-1-3,0-1-5 --out undo-5.sql") {
		t.Errorf("%+v gives the commands %q", asked, commands)
	}
	commands = all(command, get(s, "/console/search?around=1&pause=5s").Body.String())
	if asked.Around != search.AroundAll || asked.PauseSeconds != 5 ||
		!strings.Contains(commands[1], "--around --pause 5s") {
		t.Errorf("%+v gives the commands %q", asked, commands)
	}
}

// TestSearchAroundLinks follows each link that stands in the place of flags.
func TestSearchAroundLinks(t *testing.T) {
	var asked search.Request
	first := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	s := returning(t, &asked, new(time.Now()), nil,
		search.Line{Match: &search.Match{GTID: "0-1-5", Connection: 812}},
		search.Line{Around: &search.Burst{
			Of: "0-1-5", Connection: 812, Count: 2, Others: 1, Irreversible: 1, PauseSeconds: 2, First: first,
			Last: first.Add(time.Second),
		}},
		search.Line{Around: &search.Burst{Of: "0-1-2", Connection: 9, Unknown: search.UnknownBusy}},
		search.Line{Done: &search.Summary{Matches: 1}})
	page := get(s, "/console/search?table=users&since=1h").Body.String()
	for _, text := range []string{`id="match-0-1-5"`, `data-match="match-0-1-5"`, "from 2026-01-31 12:00:00 UTC"} {
		if !strings.Contains(page, text) {
			t.Errorf("the page lacks %q:\n%s", text, page)
		}
	}
	links := all(regexp.MustCompile(`href="(/console/search\?[^"]*)"`), page)
	if len(links) != 4 || links[0] != links[2] || strings.Contains(page, "--connection") ||
		strings.Contains(page, "--pause") {
		t.Fatalf("the page has the links %q, or flags:\n%s", links, page)
	}
	links = links[1:] // the list of the transactions is the search for their span
	follow := func(link string) search.Request {
		get(s, html.UnescapeString(link))
		return asked
	}
	if r := follow(links[0]); r.PauseSeconds != 10 || len(r.Tables) != 1 {
		t.Errorf("the link for a longer pause asks for %+v", r)
	}
	if r := follow(links[1]); len(r.Connections) != 1 || len(r.Tables) != 0 || !r.Since.Equal(first) ||
		!r.Until.Equal(first.Add(2*time.Second)) {
		t.Errorf("the link for the time span asks for %+v", r)
	}
	if r := follow(links[2]); len(r.Connections) != 1 || len(r.Tables) != 0 || r.SinceSecondsAgo == nil {
		t.Errorf("the link for the connection asks for %+v", r)
	}
}

// TestSearchTypedForms: a date in Until includes that day, and the page says what it has searched.
func TestSearchTypedForms(t *testing.T) {
	var asked search.Request
	day := time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC)
	s := returning(t, &asked, new(time.Now()), nil,
		search.Line{Done: &search.Summary{Since: day, Until: day.Add(time.Hour)}})
	page := get(s, "/console/search?since=2026-01-31&until=2026-01-31&pause=5+seconds&table=a.b,&connection=7,")
	wantTexts(t, page.Body.String(), "Searched from 2026-01-31 00:00:00 to 2026-01-31 01:00:00 UTC")
	if !asked.Since.Equal(day) || !asked.Until.Equal(day.Add(24*time.Hour)) || asked.PauseSeconds != 5 {
		t.Errorf("%+v", asked)
	}
}

// TestLateChange: a change is in sight wherever it is in a value, or the page says how to see it.
func TestLateChange(t *testing.T) {
	long := strings.Repeat("ä", 900)
	for want, values := range map[string][2]search.Value{
		" […] " + long[:2*changeContext] + "new ": {{Text: long + "old"}, {Text: long + "new"}},
		"b" + long + "new":                        {{Text: "a" + long + "old"}, {Text: "b" + long + "new"}},
		"prints whole values":                     {{Text: long, Cut: true}, {Text: long, Cut: true}},
	} {
		s := returning(t, new(search.Request), new(time.Time), nil, search.Line{Match: &search.Match{
			Tables: []search.Table{{
				Updated: 1, Columns: []string{"c"},
				Rows: []search.Row{{Before: values[:1], After: values[1:], Changed: []int{0}}},
			}},
		}})
		wantTexts(t, get(s, "/console/search?table=t").Body.String(), want)
	}
}

func TestReadableCells(t *testing.T) {
	got := readable([]viewer.Value{
		{Text: "0x4142", Readable: true}, {Text: "0x414…", Cut: true, Readable: true}, {Text: "0x4142"},
	})
	if want := []viewer.Value{{Text: "AB"}, {Text: "A…", Cut: true}, {Text: "0x4142"}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
