package install

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
)

const (
	dir = "/etc/mysql/d"
	// ownFile is the operator's file in dir, and myCnf has the lines after !includedir.
	ownFile, myCnf = "50-server.cnf", "~my.cnf"
	settings       = "/etc/kingbus/kingbus.yaml"
	// playbookMain is what the playbook of 0.8.0 has written.
	playbookMain = playbookTuning + "\nlog_bin = binlog\n" +
		"log_slave_updates = ON\nbinlog_format = ROW\nsync_binlog = 1\ninnodb_flush_log_at_trx_commit = 1"
	playbookTuning = "ssl_cert = /etc/mysql/kingbus-cert.pem\nssl_key = /etc/mysql/kingbus-key.pem\n" +
		"max_connect_errors = 1000000"
)

var playbookStart = strings.Join(health.MariaConfiguration(), "\n")

type (
	files  map[string]string
	change func(*facts)
)

type anyCluster struct{ Cluster }

// options returns the result of some files, which it reads in the order of their names.
func options(t *testing.T, s *service.Server, texts map[string]string) *service.Options {
	o := &service.Options{Server: s, Dirs: []string{dir}}
	for _, path := range slices.Sorted(maps.Keys(texts)) {
		if filepath.Ext(path) != ".cnf" {
			continue
		}
		lines, err := optionfile.Parse(strings.Replace(path, dir+"/~", "/etc/", 1), texts[path])
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range lines {
			o.All = append(o.All, s.Resolve(l))
		}
	}
	return o
}

// decided returns all that Run would do to a server that has started with some files, beside a node.
func decided(t *testing.T, maria bool, given files, changes ...change) string {
	s := &service.Server{MariaDB: maria, Defaults: map[string]string{
		"binlog_format":                  "MIXED",
		"sync_binlog":                    "0",
		"innodb_flush_log_at_trx_commit": "1",
		"skip_slave_start":               "FALSE",
		"slave_parallel_threads":         "0",
		"slave_transaction_retries":      "10",
		"read_only":                      "FALSE",
		"log_bin":                        "",
		"skip_networking":                "FALSE",
	}}
	f := facts{
		Config: Config{
			Unit:    "db",
			Cluster: anyCluster{},
			Node:    &Node{Settings: settings, Running: 8, Wanted: 1, WantedText: "1"},
		},
		dir:         dir,
		files:       map[string]machine.File{settings: {Path: settings}},
		fresh:       map[string]bool{},
		serverID:    77,
		certificate: certificate{fingerprint: "key"},
	}
	f.files[f.packaged()] = machine.File{Text: "[Unit]\n"}
	texts := map[string]string{}
	for name, text := range given {
		texts[f.in(name)] = "[mysqld]\n" + text
		if hasOurName(name) {
			f.files[f.in(name)] = machine.File{Path: f.in(name), Text: texts[f.in(name)]}
		}
	}
	f.now = options(t, s, texts)
	variables := maps.Clone(s.Defaults)
	for _, o := range f.now.All {
		variables[o.Variable] = o.Setting
	}
	if variables["log_bin"] != "" && variables["log_bin"] != "OFF" {
		variables["log_bin"] = "ON"
	}
	f.state = new(instance.Of(variables, maria))
	for _, c := range changes {
		c(&f)
	}
	p := decide(f)
	maps.Copy(texts, p.plannedFiles)
	nextOptions := options(t, s, texts)
	p.refuseOverrides(nextOptions)
	if p.restartsServer() {
		p.refuseRestart(nextOptions)
	}
	if p.obstacles != nil {
		return "REFUSED " + errors.Join(p.obstacles...).Error()
	}
	var all strings.Builder
	for _, file := range p.out.Files {
		for line := range strings.Lines(file.Text) {
			fmt.Fprintf(&all, "%s: %s", filepath.Base(file.Path), line)
		}
	}
	return fmt.Sprintf("%s%q\nserver %s, node %s, pending %t, changed %t\nwarnings %q\n%s", &all, p.out.Actions,
		p.out.ServerRestart, p.out.NodeRestart, p.out.Pending, p.out.Changed, p.out.Warnings, p.next())
}

func managed(f *facts)  { f.inCluster.listed.Name, f.inCluster.Source = "db1", "db1:3306" }
func unlinked(f *facts) { f.inCluster.Connected = false }
func restart(f *facts)  { f.RestartServer = true }
func copied(f *facts)   { f.BeforeCopy = true }
func emptied(f *facts)  { f.state, f.noData = nil, true }
func stopped(f *facts)  { f.state = nil }
func noNode(f *facts)   { f.Cluster, f.Node = nil, nil }
func given(f *facts) {
	o := service.Option{Line: optionfile.Line{Name: "init_connect", Value: "hidden"}, Variable: "init_connect"}
	f.sourceOptions = sourceOptions{
		given: portable.Checked{Text: "[mysqld]\ninit_connect = hidden\n"},
		fit:   &portable.Fit{First: []service.Option{o}}, lines: map[service.Option]string{o: "init_connect = hidden"},
	}
}

func followed(f *facts) {
	managed(f)
	f.inCluster.source, f.inCluster.Connected, f.inCluster.SemiSync.Code = true, true, semisync.CodeDisabled
	f.state.ReadOnly = false
}

func restored(f *facts) {
	f.inCluster.source, f.state.Variables["log_bin"] = true, "OFF"
	f.inCluster.Executed, _ = gtid.ParseAnySet("0-1-90")
}

func waiting(leaderStarts bool) change {
	return func(f *facts) { f.files[f.in(pendingFile)] = machine.File{Text: startText(leaderStarts)} }
}

func nodeHas(text string) change {
	return func(f *facts) { f.files[settings] = machine.File{Path: settings, Text: text} }
}

func replica(user string) change {
	return func(f *facts) { f.state.Channel, f.state.ReadOnly = instance.Channel{"Source_User": user}, true }
}

// The files after the first step, and after the playbook.
var (
	first = files{mainFile: playbookMain + "\nmax_relay_log_size = 8M", pendingFile: playbookStart + "\n# edited\n"}
	old   = files{mainFile: playbookMain, startFile: playbookStart}
)

var cases = []struct {
	name    string
	mysql   bool
	files   files
	changes []change
	want    string // parts of the result, between |; one with ! must not be there
}{
	{
		"new MySQL", true, nil, []change{restart},
		"00-kingbus.cnf: max_relay|!zz-kingbus|!sync_binlog|kingbus-handover.conf|memory-limit: 1|SET GLOBAL|" +
			"server none, node needed",
	},
	{"no login at a stop", true, nil, []change{func(f *facts) { f.stopLogin = errors.New("x") }}, "cannot log in: x"},
	{"empty limit", true, nil, []change{nodeHas("memory-limit: ''\n")}, "!memory-limit: 1|node none|set it there"},
	{"indented settings", true, nil, []change{nodeHas("  join: true\n")}, "!memory-limit: 1|node none|set it there"},
	{"settings without a last line break", true, nil, []change{nodeHas("join: true")}, "memory-limit: 1"},
	{"own size of the relay log", true, files{ownFile: "max-relay-log-size=1G"}, nil, "!kingbus.cnf|!SET GLOBAL"},
	{"loopback", true, files{ownFile: "bind-address=127.0.0.1,::1"}, nil, "REFUSED|50-server.cnf:2|--bind-address"},
	{
		"loopback with consent", true, files{ownFile: "bind-address=localhost"},
		[]change{func(f *facts) { f.BindAddress = "0.0.0.0" }}, "bind_address = 0.0.0.0|server needed|--restart`",
	},
	{
		"own address", true, files{ownFile: "bind-address=10.0.0.1"},
		[]change{func(f *facts) { f.BindAddress = "*" }}, "!bind_a",
	},
	{"tunnel", true, files{ownFile: "bind-address=127.0.0.1"}, []change{managed}, "!REFUSED|!bind_a"},
	{
		"socket unit", false, files{ownFile: "bind-address=127.0.0.1"},
		[]change{managed, func(f *facts) { f.socketUnit = true }}, "REFUSED|--bind-address",
	},
	{
		"new MariaDB", false, nil, []change{restart},
		"key.pem: # a new|00-kingbus.cnf: ssl_cert|00-kingbus.cnf: max_connect|00-kingbus.cnf: slave_parallel|" +
			"zz-kingbus.cnf: log_bin = binlog|zz-kingbus.cnf: sync_binlog|pending: read_only|" +
			"pending: skip_slave_start|!start.cnf|!server_id|!handover|!announce|restart db|pending true",
	},
	{"restored source", false, nil, []change{restored}, "zz-kingbus.cnf: server_id = 77"},
	{"restored and stopped", false, nil, []change{restored, stopped}, "zz-kingbus.cnf: server_id = 77"},
	{"stopped source", false, files{ownFile: "log-bin"}, []change{restored, stopped}, "!server_id"},
	{"existing binlog", false, files{ownFile: "log-bin=/log/x"}, nil, "!log_bin"},
	{"disabled binlog", false, files{ownFile: "log-bin=x\nskip-log-bin"}, nil, "log_bin = binlog"},
	{"own certificate", false, files{ownFile: "ssl-cert=/c.pem"}, []change{managed}, "!ssl_|!.pem|!announce"},
	{"known server", false, nil, []change{func(f *facts) { f.inCluster.source = true }}, "announce|pending true"},
	{
		"several domains", false, nil,
		[]change{func(f *facts) { f.state.Variables["gtid_current_pos"] = "0-1-5,1-1-7" }}, "!threads",
	},
	{"no retries", false, files{ownFile: "slave_transaction_retries=0"}, nil, "!threads"},
	{"foreign channel", false, nil, []change{replica("repl")}, "zz-kingbus.cnf: read_only = ON|!skip_slave_start"},
	{"own init_slave", false, files{ownFile: "init_slave=DO 1"}, nil, "!skip_slave_start|!init_slave"},
	{"Galera", false, files{ownFile: "wsrep_on=1"}, nil, "REFUSED|Galera"},
	{
		"overrides", false,
		files{myCnf: "loose-sync-bin = 0\nbinlog_format=row\nskip-read-only", "zzz.cnf": "log-slave-updates=0"},
		nil,
		"/etc/my.cnf:2 overrides sync_binlog = 1|my.cnf:4 overrides read_only|zzz.cnf:2|!binlog_format",
	},
	{"TLS turned off later", false, files{myCnf: "skip-ssl"}, nil, "REFUSED|my.cnf:2 overrides ssl_cert"},
	{"later certificate", false, files{mainFile: playbookMain, myCnf: "ssl-cert=/c.pem\nssl-key=/k"}, nil, "!REFUSED"},
	{"TLS turned off earlier", false, files{ownFile: "ssl=0"}, nil, "zz-kingbus.cnf: ssl_cert"},
	{
		"own tuning", false, files{ownFile: "slave_parallel_threads=0\nmax_connect_errors=500"}, nil,
		"!threads|!connect_e",
	},
	{
		"tuning overridden", false,
		files{tuningFile: playbookTuning, ownFile: playbookMain + "\nssl-cert=/c.pem\n" + playbookStart},
		[]change{func(f *facts) { f.fresh[f.in(tuningFile)] = true }}, "!zz-kingbus|server none",
	},
	{
		"TLS turned off after the tuning", false, files{tuningFile: playbookTuning, ownFile: "skip-ssl"}, nil,
		"REFUSED|overrides ssl_cert",
	},
	{
		"tuning that overrides the operator", false, files{mainFile: playbookMain, ownFile: "max_connect_errors=500"},
		nil, "00-kingbus.cnf: ssl_key|!connect_e",
	},
	{
		"tuning of a promoted replica", false, files{mainFile: playbookMain + "\nread_only", startFile: playbookStart},
		[]change{followed, func(f *facts) { f.state.Variables["read_only"] = "OFF" }}, "that move|server none",
	},
	{"no network", true, files{ownFile: "skip-networking"}, nil, "REFUSED|50-server.cnf:2|skip_networking"},
	{"secret", true, nil, []change{given}, firstFile + ": # init_connect has a secret|!hidden|server needed"},
	{"too early", false, first, []change{restart}, "!start.cnf|server none|pending true|server prepare"},
	{"no link", false, first, []change{followed, unlinked}, "pending true"},
	{
		"no acknowledgements", false, first,
		[]change{followed, func(f *facts) { f.inCluster.SemiSync.Code = semisync.CodeAside }}, "pending true",
	},
	{
		"left alone", false, first,
		[]change{followed, func(f *facts) { f.inCluster.LeavesAlone = true }}, "pending true",
	},
	{
		"second step", false, first, []change{followed, restart},
		"start.cnf: # edited|kingbus-handover.conf|restart db|pending false",
	},
	{
		"channel moved to kingbus", false, files{mainFile: playbookMain},
		[]change{managed, replica("kingbus-r1"), waiting(false)}, "start.cnf: skip_slave_start",
	},
	{
		"channel added", false, files{mainFile: playbookMain}, []change{managed, replica("repl"), waiting(true)},
		"start.cnf: read_only|!skip_slave_start",
	},
	{
		"prepared before its first step", false, files{ownFile: "binlog_format=MIXED"}, []change{followed},
		"zz-kingbus.cnf: binlog_format = ROW|threads = 16|announce|start.cnf",
	},
	{"no node", false, first, []change{noNode}, "pending true|--followed"},
	{
		"operator's word", false, first, []change{noNode, restart, func(f *facts) { f.Followed = true }},
		"start.cnf|restart db|no handover",
	},
	{
		"site of the playbook", false, old, []change{followed},
		"00-kingbus.cnf: max_relay|00-kingbus.cnf: ssl_key|00-kingbus.cnf: max_connect|zz-kingbus.cnf: # without|" +
			"!added|!start.|!threads|!sync_binlog|server none|warnings []",
	},
	{
		"site of the manual", false, files{ownFile: playbookMain + "\n" + playbookStart}, nil,
		"00-kingbus.cnf: max_relay|!zz-kingbus|!ssl_|server none",
	},
	{
		"edited file", false, files{mainFile: playbookMain + "\nsync_binlog=0", "zz-kingbus-added.cnf": ""},
		[]change{copied}, "added-2.cnf: server_id|!cnf: sync_binlog|zz-kingbus.cnf:10 sets sync_binlog to 0",
	},
	{"stranded", false, old, nil, "the cluster has no source"},
	{"restart that would block", false, old, []change{given, restart, replica("repl")}, "REFUSED|does not manage"},
	{
		"restart that would stay read-only", true, files{ownFile: "super_read_only"},
		[]change{given, restart, followed, unlinked}, "REFUSED|does not follow",
	},
	{
		"restart that would fail over", true, nil,
		[]change{given, restart, followed, func(f *facts) { f.NoHandover = true }}, "REFUSED|kingbus switchover",
	},
	{
		"restart in a switchover", true, nil,
		[]change{given, restart, func(f *facts) { f.inCluster.switching = true }}, "REFUSED",
	},
	{
		"commits wait for the replica", true, nil,
		[]change{given, restart, managed, replica("kingbus-1"), func(f *facts) {
			f.inCluster.SemiSync.Chain = &semisync.ChainStatus{ChainSettings: acking.ChainSettings{Replicas: 1}}
		}}, "REFUSED|acknowledge",
	},
	{
		"before a copy", false, nil, []change{copied, given, restart},
		"server_id = 77|source.cnf.new: # the options|!hidden|!" + firstFile +
			"|!start.cnf|!threads|server none|move the files",
	},
	{
		"data moved aside", false, files{heldFile: "a", pendingFile: "", mainFile: playbookMain},
		[]change{copied, emptied, given, func(f *facts) { f.inCluster.Connected = true }},
		"added.cnf: server_id = 77|threads = 16|source.cnf: # init_connect|" +
			"start.cnf: skip_slave_start|handover.conf|restore into",
	},
	{
		"copy of several domains", false, nil, []change{copied, emptied, func(f *facts) {
			f.inCluster.Connected = true
			f.inCluster.Executed, _ = gtid.ParseBinlogState("0-1-5,1-1-7", "0-1-5,1-1-7")
		}}, "!threads",
	},
	{"copy over the source", false, old, []change{followed, copied}, "REFUSED|--before-copy"},
	{
		"only voter", true, nil, []change{restart, func(f *facts) { f.RestartNode, f.inCluster.Voters = true, 1 }},
		"!restart kingbus|node needed|three voters",
	},
	{"small machine", true, nil, []change{func(f *facts) { f.Node.Running = 1 }}, "!memory-limit|node none"},
	{"own memory limit", true, nil, []change{func(f *facts) { f.Node.Limit = 8 }}, "!memory-limit|node none"},
	{
		"instance behind NAT", true, nil,
		[]change{managed, func(f *facts) { f.Node.Instance, f.inCluster.named = "shop", true }},
		`"ARGUMENTS=--instance shop db1"|After=kingbus@shop.service`,
	},
}

func TestDecide(t *testing.T) {
	for _, tc := range cases {
		got := decided(t, !tc.mysql, tc.files, tc.changes...)
		for part := range strings.SplitSeq(tc.want, "|") {
			if text, absent := strings.CutPrefix(part, "!"); strings.Contains(got, text) == absent ||
				strings.HasPrefix(got, "REFUSED") && !strings.Contains(tc.want, "REFUSED") &&
					!strings.Contains(tc.want, "cnf:2") {
				t.Errorf("%s: want %s in:\n%s", tc.name, part, got)
			}
		}
	}
}

func TestAdds(t *testing.T) {
	asked := append(health.MariaConfiguration(), "sync_binlog = 1", "ssl_cert = /a")
	if !Adds(asked) || Adds(append(asked, "server_id = 2")) || Adds([]string{"sync_binlog = 1"}) {
		t.Error("Adds must hold only for the lines of a MariaDB that Run writes")
	}
}

func TestCertificate(t *testing.T) {
	created, err := completeCertificate("", "")
	if err != nil {
		t.Fatal(err)
	}
	if again, err := completeCertificate(created.key, ""); err != nil || again.fingerprint != created.fingerprint {
		t.Errorf("a key without its certificate gets %s, %v, want %s", again.fingerprint, err, created.fingerprint)
	}
	if _, err := completeCertificate("", created.cert); err == nil {
		t.Error("a certificate without its key is accepted")
	}
}
