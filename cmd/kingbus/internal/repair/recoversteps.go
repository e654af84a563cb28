package repair

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/disaster"
)

// Step is what the operator does after `kingbus recover --init`. It may have no commands.
type Step struct {
	Purpose  string   `json:"purpose"`
	Host     string   `json:"host,omitempty"`
	Commands []string `json:"commands,omitempty"`
}

// changes says which credentials are new.
func (m *newMachine) changes(lost disaster.Site, serversLost bool) []string {
	clients := slices.Clone(lost.Accounts)
	for _, s := range lost.Replicas {
		if !serversLost {
			clients = append(clients, "the server "+s.Name)
		}
	}
	ca := "The CA is new. Give ca.pem to each replica, CDC tool and monitor that verifies the nodes' certificates"
	if lost.Managed {
		ca = "The CA is new. Managed replicas get it from `kingbus server install` on their machines. Give ca.pem " +
			"to each other replica, CDC tool and monitor that verifies the nodes' certificates"
	}
	if len(clients) > 0 {
		ca += ". The archive knows these clients, but not whether they verify: " + strings.Join(clients, ", ")
	}
	passwords := "The password of " + cli.BackupUser + " is in the archive only if the cluster has created or " +
		"rotated it."
	if user := m.cfg.Reads.User; user != "" {
		passwords += " That of " + user + " is new, unless it was rotated."
	}
	return []string{
		ca + ".",
		"admin-token, admin-read-token and peer-secret are new, so update Prometheus and scripts. Named tokens stay.",
		passwords + " All other passwords stay. To replace a lost one, give --reset-passwords to " +
			"`kingbus server prepare`.",
	}
}

// steps returns the way from a recovered node to automatic failover and backups.
func (m *newMachine) steps(r RecoveredArchive, lost disaster.Site, maria bool) (steps []Step) {
	here, _, _ := net.SplitHostPort(m.cfg.Peers.Advertise) // Load has checked both
	_, port, _ := net.SplitHostPort(m.cfg.Admin.Listen)
	add := func(purpose, host string, commands ...string) { steps = append(steps, Step{purpose, host, commands}) }
	if len(r.Machine.Lost) > 0 || !r.Machine.Known {
		add("Add the missing settings to "+m.Machine.Settings+" before other nodes join, and restart the node", "")
	}
	if !r.Machine.Started {
		add("Start the node", here, cli.StartCommand(m.Machine))
	}
	// The nodes come first, because `kingbus server install` restarts one only while the others keep a majority.
	join := "Add each other node, a MACHINE with kingbus and access to the archive"
	if r.restores() && lost.Managed {
		join += ". The steps below expect one beside each server"
	}
	add(join, here, m.Command("node token")+" | ssh MACHINE "+cli.JoinLine(net.JoinHostPort(here, port)))
	site := siteSteps{m: m, here: here, source: lost.Source, replicas: lost.Replicas, maria: maria, add: add}
	if r.restores() {
		site.restoreSource(r)
	}
	for _, text := range slices.Concat(r.sourceSteps(), r.settingSteps()) {
		add(strings.TrimSuffix(text, "."), "")
	}
	if r.NewSource != "" {
		add("Follow the new source", here, m.Command("source start"))
	}
	switch {
	case !lost.Managed:
	case r.restores():
		site.rebuildReplicas()
	case r.NewSource != "":
		add(
			"Prepare the servers again, as in docs/production.md. Add --reset-passwords to `kingbus server prepare`",
			"",
		)
	case m.cfg.Reads.User != "":
		add("Set the new password for forwarded reads. DBA is your administrator", here, site.prepare(lost.Replicas))
	}
	if lost.Managed && r.NewSource == "" { // new servers get `kingbus server install` above
		site.installCA()
	}
	add("Check the result", here, m.Command("check --alike"))
	return steps
}

// siteSteps adds the steps for the MySQL servers.
type siteSteps struct {
	m        *newMachine
	here     string
	source   mysqlctl.Server
	replicas []mysqlctl.Server
	maria    bool
	add      func(purpose, host string, commands ...string)
}

func (s siteSteps) unit() string {
	if s.maria {
		return "mariadb"
	}
	return "mysql"
}

// clear returns the command that makes room for a restore. It fails rather than move into an earlier copy.
func (s siteSteps) clear() string {
	return "systemctl stop " + s.unit() + " && mv -T /var/lib/mysql /var/lib/mysql.old"
}

func (s siteSteps) restore() string {
	return "kingbus restore into /var/lib/mysql --to latest --start " + s.unit()
}

func (s siteSteps) restoreSource(r RecoveredArchive) {
	restore, purpose := s.restore(), "Unless the source still has its data, restore it, and give it the settings "+
		"that the backup has saved. The paths and the unit are Debian's. --bind-address opens a server that listens "+
		"only on loopback"
	if s.maria {
		purpose += ". On Ubuntu 26.04, the data directory is /var/lib/mariadb"
	}
	restore += r.endFlags()
	if s.source.Host != s.here || s.m.Machine.Settings != s.m.Process.Settings { // no settings there name the archive
		restore += " --archive " + input.Shell(s.m.cfg.Archive.URL) + " --archive-identity-file archive.key"
		purpose += ". That machine needs the archive and its key"
	}
	s.add(purpose, s.source.Host, s.clear(), restore,
		"kingbus server install --options /var/lib/mysql/kingbus-options.cnf --bind-address 0.0.0.0 --restart")
}

// installCA adds the steps that give the new CA to servers which have survived.
func (s siteSteps) installCA() {
	for _, server := range append([]mysqlctl.Server{s.source}, s.replicas...) {
		if server.Name == "" { // the source is not managed
			continue
		}
		s.add("Give the new CA to "+server.Name+", which does not verify the nodes until then. If that machine is "+
			"gone, skip this. If it has no node, see docs/security.md#managed-replicas", server.Host,
			"kingbus server install")
	}
}

// shortAddress returns HOST[:PORT].
func shortAddress(s mysqlctl.Server) string {
	if s.Port == 3306 && !strings.Contains(s.Host, ":") {
		return s.Host
	}
	return s.Address()
}

// prepare returns the command that prepares the source and some replicas.
func (s siteSteps) prepare(replicas []mysqlctl.Server, flags ...string) string {
	words := []string{"server prepare"}
	for _, server := range append([]mysqlctl.Server{s.source}, replicas...) {
		name := shortAddress(server)
		if server.Name != "" && server.Name != name {
			name = server.Name + "=" + name
		}
		words = append(words, input.Shell(name))
	}
	return s.m.Command(strings.Join(slices.Concat(words, []string{"--user DBA --reset-passwords"}, flags), " "))
}

func (s siteSteps) rebuildReplicas() {
	const backup = "--backups"
	if s.maria { // its settings that block writes need a cluster that manages it
		s.add("Prepare the source. DBA is your administrator", s.here, s.prepare(nil, backup))
		s.add("Complete its settings", s.source.Host, "kingbus server install --restart")
	}
	for _, r := range s.replicas {
		install := "kingbus server options --all --show-secrets | ssh " + input.Shell(r.Host) +
			" kingbus server install --options - --bind-address 0.0.0.0"
		if s.maria {
			s.add("Unless the replica "+r.Name+" still has its data, make room for a copy", r.Host, s.clear())
			s.add("Give it the settings of the source", s.source.Host, install+" --before-copy --restart-node")
			s.add("Restore its data", r.Host, s.restore()+" --replica")
			continue
		}
		s.add("Give the empty replica "+r.Name+" the settings of the source", s.source.Host, install+" --restart")
		s.add("Create your administrator there, with the password that it has at the source", r.Host,
			`read -rsp 'Password of DBA: ' password && `+
				`mysql <<< "SET sql_log_bin = 0; CREATE USER DBA IDENTIFIED BY '$password' REQUIRE SSL; `+
				`GRANT ALL ON *.* TO DBA WITH GRANT OPTION"`)
	}
	s.add("Prepare the servers. DBA is your administrator", s.here, s.prepare(s.replicas, backup))
	var commands []string
	for i, server := range append([]mysqlctl.Server{s.source}, s.replicas...) {
		schedule := "kingbus backup schedule --compare"
		if i == len(s.replicas) {
			schedule += " --now"
		}
		if server.Host != s.here {
			schedule = "ssh " + input.Shell(server.Host) + " " + schedule
		}
		commands = append(commands, schedule)
	}
	s.add("Schedule the nightly backup and the weekly comparison, and make a backup now", s.here, commands...)
}

// text returns what the operator reads after the recovery.
func (n *NewMachine) text() string {
	text := fmt.Sprintf("Its settings are in %s, and its CA is %s.\n\n", n.Settings, n.CA)
	for _, change := range n.Changes {
		text += "- " + cli.Printable(change) + "\n"
	}
	for i, step := range n.Next {
		text += fmt.Sprintf("\n%d. %s.\n", i+1, cli.Printable(step.Purpose))
		if step.Host != "" {
			text += "     # on " + cli.Printable(step.Host) + "\n"
		}
		for _, command := range step.Commands {
			text += "     " + cli.Printable(command) + "\n"
		}
	}
	return text
}
