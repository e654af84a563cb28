package console

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/storage/catalogue"
	"kingbus/test/kit/audittest"
	"kingbus/test/kit/viewertest"
)

// watchedBinlog notes that it was read.
type watchedBinlog struct {
	admin.Binlog
	read *bool
}

func (b watchedBinlog) SeekPosition(string, uint64) (catalogue.Reader, error) {
	*b.read = true
	return viewertest.OneInsert(), nil
}

// TestEveryPageIsAudited: a page that reads the binlog writes a line with the session's token and the table.
// TestRecordedRoutes keeps the list of the pages complete.
func TestEveryPageIsAudited(t *testing.T) {
	routes, err := os.ReadFile("../testdata/routes.txt")
	if err != nil {
		t.Fatal(err)
	}
	log, read, readers := audittest.New(), false, 0
	s := newServerWith(t, func(c *admin.Config) { c.Audit, c.Binlog = log.Audit, watchedBinlog{read: &read} })
	cookie := enter(t, s, testToken)
	log.Want(t, `action=logIn who="admin token"`)
	fill := strings.NewReplacer("{$}", "", "{file}", "b.000001", "{pos}", "4")
	for _, page := range regexp.MustCompile(`GET (/console/\S*) (\w+) nothing`).FindAllSubmatch(routes, -1) {
		path := fill.Replace(string(page[1]))
		browse(s, path, nil)
		if lines := log.Take(); read || lines != "" {
			t.Errorf("%s without a login has read the binlog, or has written %q", path, lines)
		}
		browse(s, path, cookie)
		var want []string
		if read {
			want = []string{"action=" + string(page[2]) + ` who="admin token"`, "console=true", "tables=d.t"}
			readers, read = readers+1, false
		}
		if lines := log.Want(t, want...); strings.Contains(lines, "secret") {
			t.Errorf("a value is in %s", lines)
		}
	}
	if readers < 2 {
		t.Errorf("only %d pages have read the binlog", readers)
	}
}
