package main

import (
	"strings"
	"testing"
)

// TestCommandFlags: the commands in the console get the flags that select the node, and no others.
func TestCommandFlags(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	p := process{settings: "/etc/kingbus/kingbus.yaml"}
	for given, want := range map[string]string{
		"--config /etc/kingbus/kingbus.yaml":              "",
		"--config /etc/kingbus/shop.yaml --retain-age 1d": "--config /etc/kingbus/shop.yaml",
		"--instance shop":                                 "--instance shop",
		"--data-dir data --admin-listen 127.0.0.1:1":      "--admin-listen 127.0.0.1:1 --data-dir " + dir + "/data",
	} {
		cmd := serveCommand(p)
		addInstanceFlag(cmd, p)
		if err := cmd.ParseFlags(strings.Fields(given)); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(commandFlags(cmd, p), " "); got != want {
			t.Errorf("serve %s: the flags are %q, want %q", given, got, want)
		}
	}
}
