package node

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/wait"
)

// TestHookLeavesProcess uses a hook that leaves a process behind. The switch must not wait for that
// process.
func TestHookLeavesProcess(t *testing.T) {
	dir := t.TempDir()
	hook, left := filepath.Join(dir, "hook"), filepath.Join(dir, "pid")
	if err := os.WriteFile(hook, []byte("#!/bin/sh\nsleep 600 &\necho $! > "+left+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	n := &Node{cfg: &config.Config{}}
	n.cfg.Source.SwitchHook = hook
	done := make(chan error, 1)
	go func() { done <- n.runHook(t.Context(), fleet.EventBefore, roster.Switch{}) }()
	defer func() {
		b, err := os.ReadFile(left)
		if err != nil {
			t.Fatal(err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
		if err != nil {
			t.Fatal(err)
		}
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("the hook succeeded, but: %v", err)
		}
	case <-time.After(wait.Limit()):
		t.Error("the switch waits for the process that the hook left behind")
	}
}

// TestHookEnvironment: the program of --switch-hook gets the operator's variables, but not the
// secrets of kingbus. A hook that fails for lack of a variable would block every failover.
func TestHookEnvironment(t *testing.T) {
	dir := t.TempDir()
	hook, seen := filepath.Join(dir, "hook"), filepath.Join(dir, "environment")
	if err := os.WriteFile(hook, []byte("#!/bin/sh\nenv > "+seen+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	pass := map[string]string{
		"HOME": "/home/x", "LC_ALL": "C", "https_proxy": "http://proxy:1", "KINGBUS_ADMIN_LISTEN": "127.0.0.1:1",
		"KINGBUS_CONFIG": "/etc/x", "KINGBUS_SOURCE_PASSWORD_FILE": "/etc/y",
		"CONSUL_HTTP_ADDR": "x", "CONSUL_HTTP_TOKEN_FILE": "x", "KUBECONFIG": "x", "AWS_REGION": "x",
	}
	for name, value := range pass {
		t.Setenv(name, value)
	}
	for _, s := range config.Settings() {
		if s.Secret {
			t.Setenv(s.Env(), "hunter2")
		}
	}
	n := &Node{cfg: &config.Config{}}
	n.cfg.Source.SwitchHook = hook
	if err := n.runHook(t.Context(), fleet.EventAfter, roster.Switch{Failover: true}); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(seen)
	if err != nil {
		t.Fatal(err)
	}
	pass["PATH"], pass["KINGBUS_FAILOVER"] = os.Getenv("PATH"), "true"
	for name, value := range pass {
		if !strings.Contains("\n"+string(b), "\n"+name+"="+value+"\n") {
			t.Errorf("the hook does not get %s", name)
		}
	}
	if strings.Contains(string(b), "hunter2") {
		t.Errorf("the hook gets a password:\n%s", b)
	}
}

// TestReplicaUser: each managed server has an account of its own, however long its name is.
func TestReplicaUser(t *testing.T) {
	long := strings.Repeat("ü", account.MaxUser/2)
	seen := map[string]bool{}
	for _, name := range []string{"db1", long + "1", long + "2", long} {
		user := replicaUser(name)
		if seen[user] || len(user) > account.MaxUser || !utf8.ValidString(user) {
			t.Errorf("%s has the account %q", name, user)
		}
		seen[user] = true
	}
	if !seen["kingbus-db1"] {
		t.Errorf("accounts: %v", seen)
	}
}

// TestAdvertisedAddress: MySQL servers get the address of --mysql-advertise.
func TestAdvertisedAddress(t *testing.T) {
	n := &Node{cfg: &config.Config{MySQLAdvertise: "[fd00::1]:3306"}}
	if got := n.replicaAddress(); got.Host != "fd00::1" || got.Port != 3306 {
		t.Errorf("got %+v", got)
	}
}
