package need

import (
	"fmt"
	"os/exec"
	"slices"
)

// Tool is an installed program that some tests run.
type Tool struct {
	Name    string // on PATH
	Package string // of Debian; empty if Debian has none that is new enough
	Purpose string
}

func (t Tool) String() string {
	if t.Package == "" {
		return fmt.Sprintf("%s, for %s", t.Name, t.Purpose)
	}
	return fmt.Sprintf("%s, for %s (apt-get install %s)", t.Name, t.Purpose, t.Package)
}

// Installed reports whether the machine has the program.
func (t Tool) Installed() bool {
	if t.Name == "python3" { // Debian's comes without the module venv
		return exec.Command(t.Name, "-c", "import ensurepip, venv").Run() == nil
	}
	_, err := exec.LookPath(t.Name)
	return err == nil
}

// Tools returns all programs that `make test-all` needs beside Go and make.
func Tools() []Tool {
	return []Tool{
		{"cc", "gcc", "the race detector"},
		{"git", "git", "earlier releases"},
		{"dpkg-deb", "dpkg", "MariaDB and other tools from Debian's archive"},
		{"micromamba", "", "MySQL 8.0 and 8.4, SeaweedFS and helm"},
		{"npm", "", "MySQL 5.6 and a CDC client"},
		{"node", "", "a CDC client, which needs Node.js 26"},
		{"javac", "", "CDC clients, which need JDK 25"},
		{"mvn", "", "CDC clients"},
		{"python3", "", "a CDC client, which needs Python 3.15 with venv"},
		{"ip", "iproute2", "network partitions"},
		{"nft", "nftables", "network partitions"},
		{"mkfs.ext4", "e2fsprogs", "disks that hang or lose power"},
		{"btrfs", "btrfs-progs", "snapshots of a data directory"},
		{"chromium", "chromium", "the console"},
		{"age", "age", "a backup without kingbus"},
		{"zstd", "zstd", "a backup without kingbus"},
		{"sysbench", "sysbench", "the endurance test, and comparisons under load"},
		{"systemd-analyze", "systemd", "the system calls that the service may use"},
		{"strace", "strace", "the files that a scratch server opens"},
		{"ansible-playbook", "ansible-core", "the check of an inventory"},
		{"groff", "groff-base", "the manual page"},
	}
}

func toolOf(name string) (Tool, bool) {
	tools := Tools()
	if i := slices.IndexFunc(tools, func(t Tool) bool { return t.Name == name }); i >= 0 {
		return tools[i], true
	}
	return Tool{}, false
}
