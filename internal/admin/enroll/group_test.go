package enroll

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

func TestCheckMounted(t *testing.T) {
	need.NoRace(t)
	const root, srv = "/dev/a / ext4 rw 0 0\n", "/dev/b /srv ext4 rw 0 0\n"
	const share = "nas:/k /srv/the\\040archive/ nfs nofail 0 0\r\n"
	for _, c := range []struct{ mounts, fstab, want string }{
		{root + share, root + share, "<nil>"},
		{root + srv, "#nas:/k /srv/the\\040archive nfs\n/swap none swap\n\nnas:/o /srv/the nfs", "<nil>"},
		{"", share, "<nil>"},
		{root, "", "on the root file system"},
		{root + srv, root + srv + share, "run `mount '/srv/the archive'`"},
	} {
		if got := fmt.Sprint(checkMounted("/srv/the archive/k", c.mounts, c.fstab)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
