package inspection

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
)

// shown is the output of systemd on a complete machine.
const shown = `MainPID=%d
Id=kingbus.service
Wants=network-online.target
ActiveState=active
UnitFileState=enabled

MainPID=0
Id=kingbus-handover@mysql.service
ActiveState=active

Id=kingbus-backup.timer
ActiveState=active
UnitFileState=enabled

MainPID=0
Id=mariadb.service
ActiveState=inactive

MainPID=1
Id=mysql.service
Wants=network-online.target kingbus-handover@mysql.service
ActiveState=active`

// host is a database machine, which a test changes.
type host struct {
	Machine
	units          string
	note           *setupnote.Server
	files          []string
	servers, local []serverFiles
}

func (h *host) without(text string) { h.units = strings.ReplaceAll(h.units, text, "") }

func TestSetup(t *testing.T) {
	const handover, file = "kingbus-handover@mysql.service", "/etc/mysql/mysql.conf.d/zz-kingbus.cnf"
	for _, tc := range []struct {
		name   string
		change func(*host)
		want   string
	}{
		{"complete", func(*host) {}, `^true \[{db1 false \[\] kingbus server install \[\]}\]$`},
		{"no drop-in", func(h *host) { h.without(" " + handover) }, `db1 false \[the handover[^\]]*\]`},
		{"stopped handover", func(h *host) { h.without("Id=" + handover) }, `db1 false \[the handover`},
		{"no limit", func(h *host) { h.DefaultLimit = 4 << 30 }, `\[a memory limit.*install --restart-node`},
		{"small machine", func(h *host) { h.DefaultLimit = 1 << 29 }, `db1 false \[\]`},
		{"deleted file", func(h *host) { h.files = nil }, `\[the option file /.*zz-kingbus.cnf\]`},
		{"deleted copy", func(h *host) {
			h.files = nil
			h.note.Options = fmt.Appendf(nil, `{"mariadb": true, "copies": {%q: ["sql_mode"]}}`, h.root+file)
		}, `\] kingbus server options --all --show-secrets \| kingbus server install --options - `},
		{"losing line", func(h *host) {
			h.files = append(h.files, "/my.cnf", "/zz-kingbus.cnf")
			h.note.Options = fmt.Appendf(nil, `{"mariadb": true, "groups": ["mysqld"], "files": [%q, %q]}`,
				h.root+"/my.cnf", h.root+"/zz-kingbus.cnf")
		}, `my.cnf:2 has no effect`},
		{"disabled timer", func(h *host) { h.without("UnitFileState=enabled") }, `^false `},
		{"declined", func(h *host) {
			h.without(handover)
			h.DefaultLimit, h.note.NoHandover, h.note.NoMemoryLimit = 4<<30, true, true
		}, `\[\] kingbus server install --no-handover --memory-limit none`},
		{"instance", func(h *host) {
			h.units = strings.Replace(h.units, "Id=kingbus.", "Id=kingbus@shop.", 1)
		}, `install --instance shop`},
		{"named", func(h *host) { h.local, h.note.Name = nil, "db1" }, `db1 false \[\] .* --name db1`},
		{"never installed", func(h *host) {
			h.without(handover)
			h.note, h.files = nil, nil
		}, `db1 false \[the handover.* the option files of kingbus\]`},
		{"earlier release", func(h *host) { h.note = nil }, `db1 true \[the note`},
		{"earlier release without handover", func(h *host) { h.note = nil; h.without(handover) }, `db1 true `},
		{"not managed", func(h *host) { h.servers, h.local = h.servers[1:], nil }, `\[{ false`},
		{"server does not respond", func(h *host) { h.servers[0].Hostname, h.local = "", nil }, `^true \[\]$`},
		{"server without a unit", func(h *host) { h.note = nil; h.without("Id=mysql.service") }, `^true \[\]$`},
		{"node without a unit", func(h *host) { h.without(fmt.Sprint(os.Getpid())) }, `^unknown$`},
		{"no systemd", func(h *host) { h.units = "" }, `^unknown$`},
	} {
		root := t.TempDir()
		h := &host{
			Machine: Machine{root: root}, units: fmt.Sprintf(shown, os.Getpid()), files: []string{file},
			note: &setupnote.Server{Unit: "mysql", Port: "3306", Files: []string{root + file}},
			servers: []serverFiles{
				{Name: "db1", Hostname: "here", Port: "3306", Managed: true},
				{Name: "r1", Hostname: "there", Port: "3306", Managed: true},
			},
		}
		h.local = slices.Clone(h.servers[:1])
		h.systemctl = func(context.Context, ...string) (string, error) {
			if h.units == "" {
				return "", errors.ErrUnsupported
			}
			return h.units, nil
		}
		tc.change(h)
		var err error
		if h.note != nil {
			err = h.note.Write(root)
		}
		for _, path := range h.files {
			f := machine.File{Path: root + path, Text: "[mysqld]\ntmpdir = " + path, Mode: 0o644}
			err = errors.Join(err, f.Write())
		}
		got := "unknown"
		if s := h.setup(t.Context(), "here", h.servers, h.local); s != nil {
			got = fmt.Sprint(s.Timer, s.Servers)
		}
		if err != nil || !regexp.MustCompile(tc.want).MatchString(got) {
			t.Errorf("%s: got %s, %v", tc.name, got, err)
		}
	}
}
