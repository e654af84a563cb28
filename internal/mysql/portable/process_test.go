package portable

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// TestProcessOfAnotherUser: the pid file of the server's user must not choose what root runs.
func TestProcessOfAnotherUser(t *testing.T) {
	dir := t.TempDir()
	other := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line", dir+"/mysqld.log")
	in, _ := other.StdinPipe()
	out, _ := other.StdoutPipe()
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), other.Wait() }()
	_, _ = out.Read(make([]byte, 1)) // now it has its command line
	if err := os.WriteFile(dir+"/pid", fmt.Append(nil, other.Process.Pid), 0o600); err != nil {
		t.Fatal(err)
	}
	foreign := os.Chown(dir+"/pid", os.Geteuid()+1, -1) == nil // only root can give it away
	host, _ := os.Hostname()
	c, _, err := process(map[string]string{"hostname": host, "pid_file": dir + "/pid"}, "")
	if (err != nil) != foreign {
		t.Errorf("got %s as %s, %v", c.Binary, c.User, err)
	}
}
