package install

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/base/lookup"
	"kingbus/internal/base/machine"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/service"
	"kingbus/internal/settings/config"
)

const (
	relayLog      = "max_relay_log_size"
	relaySize     = "8388608"
	connectErrors = "max_connect_errors = 1000000"
	fullMetadata  = health.RowMetadata + " = FULL"
	header        = "# Written once by `kingbus server install`. You may edit this file.\n"
)

// durable are the lines that prepare would persist at a MySQL.
var durable = []string{
	"log_slave_updates = ON", "binlog_format = ROW", "sync_binlog = 1", "innodb_flush_log_at_trx_commit = 1",
}

// withoutRestart are the variables that this package or prepare also sets at the running server.
var withoutRestart = []string{
	relayLog, "sync_binlog", "innodb_flush_log_at_trx_commit", "max_connect_errors", "slave_parallel_threads",
	health.RowMetadata,
}

// plan has the changes, in the order of apply.
type plan struct {
	facts
	out Result
	// keys come first, so that no option names a missing file. obsolete are the files that options replace.
	keys, options, handover, settings []machine.File
	obsolete                          []string
	// shortened are the files that only lose lines to tuningFile, so that the running server has all that remains.
	shortened []string
	// plannedFiles has the option files as they will be after the last step, by their paths.
	plannedFiles map[string]string
	// waits means that the server has, or gets in this run, the settings with which it waits for kingbus.
	waits                                bool
	announces, setsRelay, startsHandover bool
	obstacles                            []error
	// caFile is zero unless the cluster has to be told of it.
	caFile roster.CAFile
}

func randomID() uint32 { return 100_000 + rand.Uint32N(math.MaxInt32-100_000) }

func decide(f facts) *plan {
	p := &plan{facts: f, plannedFiles: map[string]string{}, out: Result{
		Unit:          f.Unit,
		MariaDB:       f.now.MariaDB,
		IncludeDir:    f.dir,
		DryRun:        f.DryRun,
		ServerRestart: RestartNone,
		NodeRestart:   RestartNone,
		Files:         []File{},
		Actions:       []string{},
		Warnings:      append([]string{}, f.sourceOptions.given.Warnings...),
	}}
	p.refuseServer()
	p.planMain()
	p.planCopy()
	p.planStart()
	p.planHandover()
	p.planMemory()
	p.planCA()
	p.planActions()
	p.out.Changed = len(p.out.Files)+len(p.out.Actions) > 0
	return p
}

func (p *plan) refuse(format string, args ...any) {
	p.obstacles = append(p.obstacles, fmt.Errorf(format, args...))
}

func (p *plan) warn(format string, args ...any) {
	p.out.Warnings = append(p.out.Warnings, fmt.Sprintf(format, args...))
}

// add plans a file. shown is its text without secrets.
func (p *plan) add(to *[]machine.File, f machine.File, shown string) {
	*to = append(*to, f)
	p.out.Files = append(p.out.Files, File{f.Path, fmt.Sprintf("%04o", f.Mode), shown})
}

func (p *plan) refuseServer() {
	if p.now.On("wsrep_on") {
		p.refuse("the server is a member of Galera, whose roles kingbus does not change: " +
			"see docs/source.md#follow-a-galera-cluster")
	}
	if p.now.Suffix != "" {
		p.refuse("the server shares its option files with others (--defaults-group-suffix), so the files of kingbus " +
			"would change them all: see docs/prepare.md#limits")
	}
	if p.BeforeCopy && p.inCluster.source {
		p.refuse("the server is the source, so no copy may replace it: leave out --before-copy")
	}
	for _, path := range p.now.Ignored {
		p.warn("the server ignores %s, because all users may write it: run `chmod o-w` on it", path)
	}
}

// planMain writes all lines for a new server. A server with an earlier set-up gets only what no file sets.
func (p *plan) planMain() {
	// prepare may manage a MariaDB before that has any of its lines.
	byHand := p.inCluster.managed() && (!p.now.MariaDB || p.now.On("rpl_semi_sync_master_enabled"))
	isNew := !p.has(p.in(mainFile)) && !byHand && (!p.now.MariaDB || p.lacksStart() != nil)
	lines := p.networkLines()
	if p.now.MariaDB {
		lines = append(lines, p.mariaLines(isNew)...)
	}
	if relay, set := p.now.Last(relayLog); !set {
		lines = append(lines, relayLog+" = 8M")
	} else if relay.Persisted {
		p.warn("%s is persisted, so MySQL can deadlock at its start: run RESET PERSIST %[1]s, and repeat the command",
			relayLog)
	}
	lines = p.planTuning(lines)
	path := p.in(mainFile)
	for n := 1; p.has(path) || !isNew && n == 1; n++ {
		path = p.in(fmt.Sprintf(addedFile, strings.TrimSuffix(fmt.Sprint("-", n), "-1")))
	}
	if lines != nil {
		p.plannedFiles[path] = optionText(lines)
		p.add(&p.options, machine.File{Path: path, Text: p.plannedFiles[path], Mode: 0o644}, p.plannedFiles[path])
	}
}

func optionText(lines []string) string {
	return header + "[mysqld]\n" + strings.Join(lines, "\n") + "\n"
}

// networkLines opens the server to the other machines, which needs the operator's consent.
func (p *plan) networkLines() []string {
	if p.now.On("skip_networking") && !p.inCluster.managed() {
		closed, _ := p.now.Last("skip_networking")
		p.refuse("%s turns skip_networking on, so other machines cannot reach the server. Check its accounts and "+
			"your firewall, remove that option, and restart the server", closed.Place())
	}
	bound, _ := p.now.Last("bind_address")
	switch {
	case isRemote(bound.Setting) || p.isOurs(bound):
	case p.inCluster.managed() && !p.socketUnit: // the nodes reach it in some other way
	case p.BindAddress != "":
		return []string{"bind_address = " + p.BindAddress}
	default:
		p.refuse("the server listens only on %s (%s), where other machines cannot reach it. Check its accounts and "+
			"your firewall, and give --bind-address 0.0.0.0. To leave it as it is, give --bind-address %[1]s",
			bound.Setting, bound.Place())
	}
	return nil
}

// isRemote reports whether other machines can reach a server with this bind_address.
func isRemote(bound string) bool {
	return slices.ContainsFunc(strings.Split(bound, ","), func(host string) bool {
		return host == "" || host == "0.0.0.0" || host == "::" || !lookup.IsLoopback(strings.TrimSpace(host))
	})
}

func (p *plan) mariaLines(isNew bool) (lines []string) {
	if p.lacksCertificate() {
		lines = []string{"ssl_cert = " + p.certPath(), "ssl_key = " + p.keyPath()}
		if !p.has(p.keyPath()) {
			p.add(&p.keys, machine.File{Path: p.keyPath(), Text: p.certificate.key, Mode: 0o600, Owner: p.owner},
				"# a new private key\n")
		}
		if !p.has(p.certPath()) {
			p.add(&p.keys, machine.File{Path: p.certPath(), Text: p.certificate.cert, Mode: 0o644, Owner: p.owner},
				"# a new self-signed certificate\n")
		}
	}
	// Another name would begin another binlog, and lose the GTIDs of the present one.
	if logBin, set := p.now.Last("log_bin"); !set || logBin.Setting == "OFF" && p.running("log_bin") != "ON" {
		lines = append(lines, "log_bin = "+filepath.Base(cmp.Or(p.running("log_bin_basename"), "binlog")))
	}
	id, _ := p.now.Last("server_id")
	if (p.BeforeCopy || p.isRestored()) && !p.isOurs(id) && !p.inCluster.managed() {
		lines = append(lines, fmt.Sprint("server_id = ", p.serverID))
	}
	_, hasThreads := p.now.Last("slave_parallel_threads") // the first run before a copy may not know the domains
	if !hasThreads && (isNew || p.BeforeCopy && !p.inCluster.managed()) && p.mayApplyInParallel() {
		lines = append(lines, "slave_parallel_threads = 16")
	}
	if _, set := p.now.Last(health.RowMetadata); !set && p.running(health.RowMetadata) == "FULL" { // by prepare
		lines = append(lines, fullMetadata)
	}
	// A replica may have got read_only by SET GLOBAL, and must not lose it at its first restart.
	if isNew && !p.BeforeCopy && len(p.channels()) > 0 && p.state.ReadOnly {
		lines = append(lines, "read_only = ON")
	}
	for _, line := range append(slices.Clone(durable), connectErrors) {
		name, value, _ := strings.Cut(line, " = ")
		_, set := p.now.Last(name)
		switch needed := slices.Contains(durable, line); {
		case isNew && needed, !set && !service.Same(p.now.Get(name), value):
			lines = append(lines, line)
		case needed:
			p.warnUnless(line)
		}
	}
	return lines
}

// isRestored reports whether the server replaces a lost source: the cluster has a binlog, and its source has none.
// With the former server_id, it would reuse the GTIDs of transactions that had not reached the archive.
func (p *plan) isRestored() bool {
	_, set := p.now.Last("log_bin")
	lacksBinlog := p.running("log_bin") == "OFF" || p.state == nil && !set
	return p.inCluster.source && !p.inCluster.Executed.IsEmpty() && lacksBinlog
}

// warnUnless warns if an earlier set-up has chosen a different value from that of a line.
func (p *plan) warnUnless(line string) {
	name, value, _ := strings.Cut(line, " = ")
	if !service.Same(p.now.Get(name), value) {
		where := "no option file sets " + name
		if option, set := p.now.Last(name); set {
			where = option.Place() + " sets " + name + " to " + option.Setting
		}
		p.warn("%s, but kingbus needs %s", where, line)
	}
}

// mayApplyInParallel is false with several GTID domains, because the threads keep no order between them. It is
// also false while the domains are unknown.
func (p *plan) mayApplyInParallel() bool {
	known := p.inCluster.Connected || p.state != nil && !p.BeforeCopy
	several := len(p.inCluster.Executed.Position().All()) > 1 ||
		!p.BeforeCopy && strings.Contains(p.running("gtid_current_pos"), ",")
	value := func(name string) string { return cmp.Or(p.running(name), p.now.Get(name)) }
	return known && !several && value("slave_parallel_threads") == "0" && value("slave_transaction_retries") != "0"
}

// running returns the value of a variable at the running server, or "".
func (p *plan) running(name string) string {
	if p.state == nil {
		return ""
	}
	return p.state.Variables[name]
}

func (p *plan) channels() []instance.Channel {
	switch {
	case p.state == nil:
		return nil
	case p.state.Channel == nil:
		return p.state.Others
	}
	return append([]instance.Channel{p.state.Channel}, p.state.Others...)
}

func (p *plan) isOurs(o service.Option) bool {
	return filepath.Dir(o.File) == p.dir && hasOurName(o.File) || o.File == p.tuningPath()
}

func hasOurName(path string) bool {
	name := filepath.Base(path)
	return strings.HasPrefix(name, prefix) || name == tuningFile
}

// lacksStart returns the lines of health.MariaConfiguration that are not in effect.
func (p *plan) lacksStart() (lines []string) {
	for _, line := range health.MariaConfiguration() {
		if name, value, _ := strings.Cut(line, " = "); !service.Same(p.now.Get(name), value) {
			lines = append(lines, line)
		}
	}
	return lines
}

// planStart is the second step of a MariaDB.
func (p *plan) planStart() {
	start, pending := p.in(startFile), p.in(pendingFile)
	p.waits = !p.now.MariaDB || p.has(start) || p.lacksStart() == nil
	if p.waits {
		if p.now.MariaDB {
			p.judgeStart()
		}
		return
	}
	if p.BeforeCopy {
		p.waits = p.noData
	} else {
		p.waits = p.whyNotGuarded() == "" && (p.state != nil || p.has(pending))
	}
	p.out.Pending = !p.waits
	// The channels may have changed since the first step. Those of the old data do not matter to a copy.
	text := p.files[pending].Text
	unedited := text == startText(true) || text == startText(false)
	if text == "" || unedited && p.state != nil || p.BeforeCopy && p.waits {
		text = startText(p.leaderMayStart())
	}
	p.plannedFiles[start] = text
	switch {
	case p.waits:
		p.add(&p.options, machine.File{Path: start, Text: text, Mode: 0o644}, text)
		p.obsolete = append(p.obsolete, pending)
	case !p.has(pending) && (p.state != nil || p.BeforeCopy): // otherwise, its channels are unknown
		p.add(&p.options, machine.File{Path: pending, Text: text, Mode: 0o644}, text)
	}
}

func startText(leaderStarts bool) string {
	lines := slices.DeleteFunc(health.MariaConfiguration(), func(l string) bool { return slices.Contains(durable, l) })
	if leaderStarts {
		lines = append(lines, health.MariaStartOptions()...)
	}
	return optionText(lines)
}

// leaderMayStart is false for a server with the operator's init_slave, or with a channel that the leader would
// not start.
func (p *plan) leaderMayStart() bool {
	statements := cmp.Or(p.now.Get("init_slave"), p.running("init_slave"))
	return (p.BeforeCopy || !slices.ContainsFunc(p.channels(), instance.Channel.Foreign)) &&
		(statements == "" || slices.Contains(health.MariaStartOptions(), "init_slave = "+statements))
}

// judgeStart warns of start settings that an earlier set-up has left incomplete, or has added too early.
func (p *plan) judgeStart() {
	for _, line := range p.lacksStart() {
		if !slices.Contains(durable, line) {
			p.warnUnless(line)
		}
	}
	if p.Cluster != nil && p.inCluster.Source == "" && p.state != nil && p.state.SemiSync && !p.BeforeCopy {
		p.warn("the server waits for kingbus, but the cluster has no source: run `kingbus server prepare`. To let " +
			"it commit before that, run SET GLOBAL rpl_semi_sync_master_enabled = OFF, and on the source also " +
			"SET GLOBAL read_only = OFF")
	}
}

// planHandover waits for the second step of a MariaDB, whose restart must not move the role of the source.
func (p *plan) planHandover() {
	switch {
	case p.NoHandover || !p.waits:
		return
	case p.has(p.handoverPath()):
	case p.Node == nil:
		p.warn("this machine has no node, so the server gets no handover: repeat the command after `kingbus join`, " +
			"or see docs/restart.md#other-setups, and give --no-handover")
		return
	case !p.has(p.packaged()):
		p.refuse("%s is missing: install the package of kingbus, or give --no-handover", p.packaged())
		return
	default:
		text, arguments := p.files[p.packaged()].Text, ""
		if p.Node.Instance != "" {
			text, arguments = text+"After="+p.Node.unit()+".service\n", " --instance "+p.Node.Instance
		}
		if p.inCluster.named {
			arguments += " " + p.inCluster.listed.Name
		}
		if arguments != "" && !p.has(p.argumentsPath()) {
			own := fmt.Sprintf("%s[Service]\nEnvironment=%q\n", header, "ARGUMENTS="+arguments[1:])
			p.add(&p.handover, machine.File{Path: p.argumentsPath(), Text: own, Mode: 0o644}, own)
		}
		p.add(&p.handover, machine.File{Path: p.handoverPath(), Text: text, Mode: 0o644}, text)
	}
	if p.stopLogin != nil {
		p.warn("while the node is down, a stop can confirm waiting commits to direct clients, because the handover "+
			"cannot log in: %v", p.stopLogin)
	}
	p.startsHandover = p.state != nil && !p.handsOver
}

// planMemory never raises a limit, such as the default of a small machine.
func (p *plan) planMemory() {
	n := p.Node
	if n == nil {
		return
	}
	limit := n.Limit
	if limit == 0 && n.Wanted > 0 && n.Wanted < n.Running {
		f := p.files[n.Settings]
		lines := "\n# By default, a node may use half of the machine's memory, which is too much beside a database.\n" +
			"memory-limit: " + n.WantedText + "\n"
		f.Text += lines
		if !config.Sets(f.Text, "memory-limit") { // the node would not start again
			p.warn("the node has no memory-limit, and %s cannot take that line at its end: set it there", n.Settings)
			return
		}
		limit = n.Wanted
		p.add(&p.settings, f, "# at the end of the file:"+lines)
	}
	if limit > 0 && limit != n.Running {
		p.out.NodeRestart = RestartNeeded
	}
}

func (p *plan) planActions() {
	act := func(applies bool, text string) bool {
		if applies {
			p.out.Actions = append(p.out.Actions, text)
		}
		return applies
	}
	if p.state != nil && !p.BeforeCopy && p.needsRestart() {
		p.out.ServerRestart = RestartNeeded
	}
	known := p.inCluster.managed() || p.inCluster.source
	p.announces = act(known && p.certificate.fingerprint != "" && p.running("ssl_cert") == "" &&
		(p.lacksCertificate() || p.out.ServerRestart == RestartNeeded && p.RestartServer), announceAction)
	if p.lacksCertificate() && p.Cluster == nil && p.Followed {
		p.warn("this machine cannot announce the new key. Before the restart, run `kingbus server change NAME "+
			"--accept-next-key %s` on a node", p.certificate.fingerprint)
	}
	act(p.socketUnit, p.socketAction())
	relay, set := p.now.Last(relayLog)
	ours := !set || p.isOurs(relay) && p.fresh[relay.File] && service.Same(relay.Setting, relaySize)
	p.setsRelay = act(ours && p.state != nil && p.running(relayLog) != relaySize, relayAction)
	act(p.restartsServer(), "restart "+p.Unit)
	act(p.startsHandover, "start "+p.handoverUnit())
	if p.restartsNode() {
		act(true, "restart "+p.Node.unit())
	}
}

const (
	announceAction = "announce the new key to the cluster"
	relayAction    = "SET GLOBAL " + relayLog + " = " + relaySize
)

func (p *plan) socketAction() string {
	return "disable " + p.Unit + ".socket, with which a connection would start a stopped server"
}

func (p *plan) restartsServer() bool { return p.RestartServer && p.out.ServerRestart == RestartNeeded }

func (p *plan) restartsNode() bool {
	return p.RestartNode && p.out.NodeRestart == RestartNeeded && !p.needsEachVoter()
}

// needsEachVoter means that no wait would allow the restart of a node, as after a recovery. The rest of the run
// must not fail for that.
func (p *plan) needsEachVoter() bool { return p.inCluster.Voters == 1 || p.inCluster.Voters == 2 }
