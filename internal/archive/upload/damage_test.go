package upload

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/archive"
)

// TestDamagedDescription: a new leader finds a damaged description. It says so, and archives all
// other files. The nodes keep the file, and the archive gets it again when the operator removes the
// object.
func TestDamagedDescription(t *testing.T) {
	for _, number := range []int{1, 2, 3} { // the oldest whole file, one in the middle, and the newest
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			t.Parallel()
			s, c := newSource(t), archive.Config{Store: newStore(t)}
			for range 4 {
				s.file(3)
			}
			n := s.node("n1", c)
			n.await(t)
			n.kill()
			file := fmt.Sprintf("binlog.%06d", number)
			object := fmt.Sprintf("binlog/%010d-%s.g1.json", number, file)
			if err := c.Store.Delete(t.Context(), object); err != nil {
				t.Fatal(err)
			}
			if err := c.Store.Put(t.Context(), object, strings.NewReader(`{"vers`)); err != nil {
				t.Fatal(err)
			}
			n = s.node("n2", c)
			has := func(name string, open bool) bool {
				return slices.ContainsFunc(n.Archive.Files(), func(f archive.File) bool {
					return f.Name == name && f.Open == open && f.Size == uint64(len(s.want[name]))
				})
			}
			s.transactions(3)
			await(t, "new parts", func() bool { return has("binlog.000004", true) })
			s.file(3)
			await(t, "new files", func() bool { return has("binlog.000004", false) && has("binlog.000005", true) })
			await(t, "an error", func() bool { return strings.Contains(n.Status().Error, object+" is damaged") })
			await(t, "retention keeps the file", func() bool { return Unarchived(s.Settings()) == file })
			if got := objects(t, c.Store, "binlog/"); len(got) != 2*4 { // contents and description
				t.Errorf("objects: %q", got)
			}
			if err := c.Store.Delete(t.Context(), object); err != nil {
				t.Fatal(err)
			}
			await(t, "the repair", func() bool { return n.Status().Error == "" && Unarchived(s.Settings()) == s.name })
			n.await(t)
			s.check(c)
		})
	}
}
