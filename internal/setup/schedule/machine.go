package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"kingbus/internal/base/machine"
	"kingbus/internal/storage/archive/store"
)

// Machine is where the timer is set up.
type Machine struct {
	// Root precedes all paths. MySQL owns the secrets of the service.
	Root      string
	MySQL     *machine.Owner
	Systemctl func(context.Context, ...string) (string, error)
	// Try tries the files as the service would use them. doubt has a line for each thing that it could not try.
	Try func(ctx context.Context, mysql *machine.Owner, compare bool) (doubt string, _ error)
}

// ThisMachine returns the local machine, or why this process cannot set up a timer there.
func ThisMachine() (Machine, error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return Machine{}, errors.New("systemd does not run here. Let your own scheduler run " +
			"`kingbus backup create` and `kingbus backup test`")
	}
	if os.Geteuid() != 0 {
		return Machine{}, errors.New("run this command as root")
	}
	mysql, err := machine.OwnerOf("mysql")
	if err != nil {
		return Machine{}, fmt.Errorf("the service runs as the user mysql, so first install the server's package: %w",
			err)
	}
	return Machine{MySQL: mysql, Systemctl: machine.Systemctl, Try: tryService}, nil
}

// optionWord is a word of CREATE_OPTIONS, as systemd splits them.
var optionWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)

// tryService runs `kingbus backup create --dry-run` with the user, the settings and the environment of the service,
// because root has other permissions, and may have another login for a bucket. doubt has its warnings.
func tryService(ctx context.Context, mysql *machine.Owner, compare bool) (doubt string, _ error) {
	self, err := os.Executable()
	settings, unread := os.ReadFile(SettingsFile)
	if err = cmp.Or(err, unread); err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, self, "backup", "create", "--dry-run", fmt.Sprint("--and-compare=", compare))
	cmd.Dir, cmd.Env = "/", []string{"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent"}
	values := map[string]string{}
	for _, v := range machine.Variables(string(settings)) {
		values[v.Name], cmd.Env = v.Value, append(cmd.Env, v.Name+"="+v.Value)
	}
	for _, word := range optionWord.FindAllString(values["CREATE_OPTIONS"], -1) {
		cmd.Args = append(cmd.Args, strings.NewReplacer(`"`, "", `'`, "").Replace(word))
	}
	groups := slices.Clone(mysql.Groups)
	if info, err := os.Stat(store.Dir(values["KINGBUS_ARCHIVE"])); err == nil { // as in the drop-in
		owner, _ := info.Sys().(*syscall.Stat_t)
		groups = append(groups, int(owner.Gid))
	}
	as := &syscall.Credential{Uid: uint32(mysql.UID), Gid: uint32(mysql.GID)}
	for _, id := range groups {
		as.Groups = append(as.Groups, uint32(id))
	}
	var stderr strings.Builder
	cmd.SysProcAttr, cmd.Stderr = &syscall.SysProcAttr{Credential: as}, &stderr
	if err := cmd.Run(); err != nil {
		why := strings.TrimSpace(strings.TrimPrefix(stderr.String(), "kingbus: "))
		return "", fmt.Errorf("the service would fail: %s", cmp.Or(why, err.Error()))
	}
	return stderr.String(), nil
}
