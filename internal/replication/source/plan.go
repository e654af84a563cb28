package source

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// facts are what the source reports about itself.
type facts struct {
	version    string
	maria      bool
	uuid       string // "" for MariaDB and MySQL 5.5
	serverID   uint32
	clockAhead int64 // see stream.Source
	logBin     bool
	gtidMode   string // ON, ON_PERMISSIVE, OFF_PERMISSIVE, OFF, UPGRADE_STEP_…
	executed   gtid.Set
	owned      gtid.Set // being committed: already in the binlog, may wait for a semi-sync replica
	purged     gtid.Set
	files      []logFile // oldest first; a link may have only some of them: see talk.list
	locked     bool      // the source did not return the list of files: see errLocked
	recalled   bool      // the facts are from before this link: see talk.recall
	variables  map[string]string
	// previous returns the PREVIOUS_GTIDS of a file, or false if it has none.
	previous func(file string) (gtid.Set, bool, error)
	// anonymous reports whether a file begins with a transaction without a GTID.
	anonymous func(file string) (bool, error)
	mariaFacts
}

// logFile is a row of SHOW BINARY LOGS.
type logFile struct {
	name string
	size uint64 // in bytes; 512 bytes more than the events if the file is encrypted
}

// atLeast5 reports whether the version is 5.minor or later.
func (f *facts) atLeast5(minor int) bool { return version.Of(f.version).AtLeast(5, minor, 0) }

// index returns the index of a file, or -1.
func (f *facts) index(name string) int {
	return slices.IndexFunc(f.files, func(l logFile) bool { return l.name == name })
}

func (f *facts) file(name string) (logFile, bool) {
	if i := f.index(name); i >= 0 {
		return f.files[i], true
	}
	return logFile{}, false
}

// standing describes what the stream has, and which server it followed last.
type standing struct {
	identity stream.Identity
	source   stream.Source
	at       binlog.Position // in the source's binlog; File is "" before the first file
	ownFile  string          // the name of that file in the stream
	executed gtid.Set
	inFile   []gtid.SID // see stream.Status
	imported gtid.Set   // by any source: see stream.Import
	// fresh means that nothing was stored yet (stream.Status.Empty), so nothing can be missing.
	fresh bool
	// renumbered means that the stream numbers its files itself: see renumbering.
	renumbered bool
	// replaced is a position at which the source's file was found to be another one than the stored one.
	replaced     binlog.Position
	transactions uint64 // how many the stream has ever stored
	// anonymous means that the source has refused a request by GTID at a transaction without one.
	anonymous bool
	// lastNamed is the last file of the source whose name the stream can keep: see receiver.checkNumber.
	lastNamed string
	histories history.List
	deleted   stream.DeletedDomains
	// begins is the newest history while it has no file, and still has its first source.
	begins history.History
}

// other reports whether the server is not the one that the stream followed last. Servers without a
// UUID cannot be told apart here; sameFormat compares the format description of the file instead.
func (s *standing) other(f *facts) bool {
	if s.fresh || s.source.UUID+s.source.Version == "" {
		return false
	}
	if s.otherKind(f) {
		return true
	}
	if f.maria {
		return s.otherMaria(f)
	}
	return !strings.EqualFold(s.source.UUID, f.id())
}

// otherKind reports whether the stream has the binlog of MySQL servers and the server is a MariaDB, or
// the reverse.
func (s *standing) otherKind(f *facts) bool {
	return !s.fresh && s.source.Version != "" && binlog.IsMariaDB(s.source.Version) != f.maria
}

func standingOf(st stream.Status) standing {
	s := standing{
		identity: st.Identity, source: st.Source, at: st.SourceEnd, executed: st.Executed,
		fresh: st.Empty(), renumbered: st.Renumbered(),
		transactions: st.Transactions, imported: st.Imports.GTIDs(), histories: st.Histories,
		deleted: st.Deleted, inFile: st.InFile, ownFile: st.End.File,
	}
	if h := st.Histories.Get(st.Histories.Current()); h.End == st.End && h.Server == st.Source.UUID {
		s.begins = h
	}
	return s
}

// plan says what to request from the source.
type plan struct {
	at binlog.Position // position of the first byte that is to be stored
	// ask is the position in the request. It equals at.Pos, or is 4 if the request cannot carry
	// that position. Events between ask and at are then skipped.
	ask uint64
	// byGTID selects COM_BINLOG_DUMP_GTID, with name, position and set. It carries 64-bit
	// positions, and the source checks the set again.
	byGTID bool
	set    gtid.Set
	// byDomain selects MariaDB's request by GTID: the source leaves out, in each domain, everything up to
	// the transaction in after. It chooses the file.
	byDomain bool
	// In a request by position, the receiver leaves out these transactions: see repeats.
	after gtid.Position
	whole []uint32 // the domains of after that the request does not name: see wholeDomains
	// newFiles means that the source's files do not continue those that the stream has read. The stream
	// begins its next file, and numbers its files itself from then on.
	newFiles bool
	// lost is a warning for the log: the source no longer has a file, or the rest of one. The GTIDs show no
	// transaction that the stream needs there. purged means that the source has purged it.
	lost   string
	purged bool
	// imported are GTIDs to adopt once the source has proved that it has the stream's current file.
	imported gtid.Set
}

// askFrom moves the request back to pos, if that is earlier in the file. The request then goes by
// position: with a GTID set, the source would leave out the events that are to be skipped.
func (p *plan) askFrom(pos, maxAsk uint64) {
	if pos >= p.ask {
		return
	}
	p.ask, p.byGTID = pos, false
	if pos > maxAsk {
		p.ask = binlog.MagicSize
	}
}

// makePlan decides whether the source may be followed, and from where. The error is a *Problem, or
// comes from facts.previous.
func makePlan(f *facts, s standing, start follow.Start, maxAsk uint64) (_ plan, refusal error) {
	defer func() { explainShort(f, s, refusal) }()
	if err := checkServer(f, s); err != nil {
		return plan{}, err
	}
	if err := checkAbandoned(f, s); err != nil {
		return plan{}, err
	}
	var p plan
	switch {
	case s.begins.Start != "" && !s.other(f):
		return historyPlan(f, s)
	case s.fresh:
		file, err := startingFile(f, start, s.at.File)
		if err != nil {
			return plan{}, err
		}
		// With an empty set, the source leaves out nothing of the first file.
		p.at = binlog.Position{File: file, Pos: binlog.MagicSize}
	case f.maria && s.knowsDomains():
		return mariaPlan(f, s, maxAsk)
	case !f.maria && (s.other(f) || s.at.File == ""):
		if err := cmp.Or(checkMode(f), checkHistory(f, s)); err != nil {
			return plan{}, err
		}
		return planNewFiles(f, s), checkPurged(f, s)
	default:
		var err error
		if p, err = resumePlan(f, s); err != nil || p.newFiles {
			return p, err
		}
		p.set = s.executed
	}
	// MySQL 5.6 answers a GTID dump that begins inside its current file as if the file was corrupt.
	// So it is asked by position.
	p.byGTID = f.gtidMode == "ON" && f.atLeast5(7) && !s.anonymous
	p.ask = p.at.Pos
	if !p.byGTID && p.ask > maxAsk {
		p.ask = binlog.MagicSize
	}
	return p, nil
}

// planNewFiles returns a plan without a file and a position. The source chooses the file: the newest one
// before which nothing is missing.
func planNewFiles(f *facts, s standing) plan {
	return plan{
		at:       binlog.Position{Pos: binlog.MagicSize},
		ask:      binlog.MagicSize,
		byGTID:   true,
		set:      s.withImported(f), // without a file, the source requires its whole gtid_purged
		newFiles: true,
	}
}

// checkMode refuses a server that cannot answer planNewFiles.
func checkMode(f *facts) error {
	if f.gtidMode == "ON" {
		return nil
	}
	return &Problem{
		Kind: KindOtherSource, Diverged: true,
		Reason: "the source's gtid_mode was changed to " + printable(f.gtidMode) + " before kingbus had found its " +
			"place in the source's files",
		Action: "set gtid_mode to ON again; kingbus then continues by itself. Otherwise, " + newHistory + ". " +
			instance.ReleaseFirst,
	}
}

// checkServer checks everything that does not depend on positions.
func checkServer(f *facts, s standing) error {
	if err := checkUsable(f, s); err != nil || f.maria || !s.other(f) || canFollow(f, s) {
		return err
	}
	return &Problem{
		Kind: KindOtherSource, Diverged: true,
		Reason: fmt.Sprintf("this is another server than the one that kingbus followed: "+
			"it is %s, the previous one was %s",
			identify(f.version, f.uuid), identify(s.source.Version, s.source.UUID)),
		Action: "check host and port. kingbus can continue with another server only if both have gtid_mode=ON, " +
			"if the new one is MySQL 5.7 or later, and if all nodes of the cluster run this version. Otherwise, " +
			newHistory,
	}
}

// checkUsable refuses a server that no history can follow.
func checkUsable(f *facts, s standing) error {
	switch {
	case !f.logBin:
		return &Problem{Kind: KindBinlogOff, Reason: "the source writes no binlog (log_bin is OFF)",
			Action: "start it with --log-bin and a --server-id; kingbus then continues by itself"}
	case f.serverID == 0:
		return &Problem{Kind: KindServerID, Reason: "the source has server_id 0, and sends no binlog with it",
			Action: "set its server_id to a number that no other server has (SET GLOBAL server_id)"}
	case f.serverID == s.identity.ServerID:
		return &Problem{
			Kind:   KindServerID,
			Reason: fmt.Sprintf("the source has the same server_id as kingbus, %d", f.serverID),
			Action: "give the source another server_id, and check that its address is not that of kingbus",
		}
	case f.uuid != "" && strings.EqualFold(f.uuid, s.identity.ServerUUID):
		return &Problem{
			Kind:   KindServerUUID,
			Reason: "the source has the same server_uuid as kingbus, " + f.uuid,
			Action: "check that the source's address is not that of kingbus. If MySQL has a copied auto.cnf, " +
				"remove it and restart MySQL, which then creates a new uuid",
		}
	case s.otherKind(f):
		return &Problem{
			Kind: KindOtherSource,
			Reason: fmt.Sprintf("kingbus has the binlog of a %s, and this server is a %s: their GTIDs differ",
				printable(s.source.Version), printable(f.version)),
			Action: "check host and port. To follow this server, create a new cluster",
		}
	case len(f.files) == 0 && !(f.locked && !s.fresh):
		return &Problem{
			Kind:   KindBinlogOff,
			Reason: "the source lists no binlog file",
			Action: "check SHOW BINARY LOGS on the source",
		}
	}
	return nil
}

// canFollow reports whether another server can take the place of the previous one. Both need GTIDs,
// which say what the stream already has.
func canFollow(f *facts, s standing) bool {
	return !f.maria && f.atLeast5(7) && f.gtidMode == "ON" && s.source.Variables["gtid_mode"] == "ON"
}

// identify describes a server for messages.
func identify(server, uuid string) string {
	if uuid == "" {
		return "a " + printable(server) + " without server_uuid"
	}
	return "a " + printable(server) + " with server_uuid " + uuid
}

// startingFile chooses the first file. begun is the file that an earlier connection chose without
// storing any of its events, or "".
func startingFile(f *facts, start follow.Start, begun string) (string, error) {
	if _, there := f.file(begun); there {
		return begun, nil
	}
	oldest, newest := f.files[0].name, f.files[len(f.files)-1].name
	switch start.Kind {
	case follow.StartCurrent:
		return newest, nil
	case follow.StartFile:
		if _, there := f.file(start.File); !there {
			return "", &Problem{
				Kind: KindStart,
				Reason: fmt.Sprintf("the source has no file %s to start with; it has %s to %s",
					start.File, oldest, newest),
				Action: "choose one of these files, or omit the start to begin with the oldest file",
			}
		}
		return start.File, nil
	case follow.StartGTID:
		if f.maria && start.Set.IsMaria() {
			return f.startingAt(start.Position)
		}
		if f.uuid == "" || start.Set.IsMaria() {
			return "", &Problem{
				Kind:   KindStart,
				Reason: "the source, " + printable(f.version) + ", has no GTIDs of this kind: " + clip(start.Set),
				Action: "choose a file, or omit the start to begin with the oldest file",
			}
		}
		for i := len(f.files) - 1; i >= 0; i-- {
			set, ok, err := f.previous(f.files[i].name)
			if err != nil {
				return "", err
			}
			if ok && start.Set.ContainsSet(set) {
				return f.files[i].name, nil
			}
		}
		return "", &Problem{
			Kind: KindStart,
			Reason: "no file of the source begins within the GTID set to start with; it has purged " +
				f.purged.Subtract(start.Set).String(),
			Action: "choose a set that contains @@GLOBAL.gtid_purged of the source, or omit the start to begin with " +
				"the oldest file",
		}
	}
	return oldest, nil
}

// checkHistory refuses a source that lacks transactions of the stream.
func checkHistory(f *facts, s standing) error {
	if f.gtidMode == "OFF" { // in that case, the sets of an old server may be empty
		return nil
	}
	if f.recalled && !s.other(f) { // the source itself checks the set
		return nil
	}
	missing := s.executed.Subtract(f.executed)
	if !s.other(f) {
		missing = missing.Subtract(f.owned)
	}
	// For another server, owned transactions are those that it is applying. They may be rolled
	// back, so they do not count.
	if !missing.IsEmpty() && s.other(f) {
		return &Problem{
			Kind: KindBehind, Diverged: true,
			At: s.at,
			Reason: "this server cannot take the place of the source: it lacks transactions that kingbus has: " +
				clip(missing),
			Action: onPurpose + "let the server fetch them from kingbus. Run on it: CHANGE REPLICATION SOURCE TO a " +
				"node of kingbus with SOURCE_AUTO_POSITION=1, START REPLICA, wait until it has them, STOP REPLICA. " +
				"kingbus then retries by itself",
		}
	} else if !missing.IsEmpty() {
		return &Problem{
			Kind: KindBehind, Diverged: true,
			At: s.at,
			Reason: "the source is behind kingbus: it was reset, restored, or lost the end of its binlog in a crash. " +
				"It lacks " + clip(missing),
			Action: stopWrites + onPurpose + "copy the missing transactions from kingbus to the source " +
				"(mysqlbinlog --read-from-remote-server)",
		}
	}
	return nil
}

// Next steps that several problems share.
const (
	// otherFiles is for a source whose files do not continue those that kingbus has read.
	otherFiles = "kingbus cannot find its place in these files. If only log_bin was changed, and nothing was " +
		"written since, set it back. Otherwise, " + newHistory
	restoreFiles = "restore the purged binlog files on the source if there are copies. Otherwise, " + newHistory
	// onPurpose is for a server that lacks transactions of the stream. They may contain the mistake that a
	// restore has undone, so it comes before the advice to fetch them.
	onPurpose  = "if the server was reset, or restored on purpose, " + newHistory + ". Otherwise, "
	stopWrites = "stop writes to the source: new transactions would get GTIDs that kingbus has stored for others. " +
		"Then, "
)

// resumePlan checks that the source still has the binlog that the stream holds, and what comes
// next.
func resumePlan(f *facts, s standing) (plan, error) {
	at := s.at
	p := plan{at: at}
	if err := checkHistory(f, s); err != nil {
		return plan{}, err
	}
	if f.locked { // the source itself checks the position
		return continuePlan(f, s)
	}
	file, there := f.file(at.File)
	if there && at.Pos <= file.size && !(s.replaced == at && beginsAfter(f, s)) {
		return continuePlan(f, s)
	}
	if err := checkPurged(f, s); err != nil {
		return plan{}, err
	}
	oldest, newest := f.files[0].name, f.files[len(f.files)-1].name
	switch purged := !there && precedes(at.File, oldest); {
	case !purged && beginsAfter(f, s):
		p = planNewFiles(f, s)
		p.lost = fmt.Sprintf("the source's binlog files, %s to %s, do not continue the file %s that kingbus has "+
			"read; kingbus has all transactions from before them, continues by GTID, and numbers its own files",
			oldest, newest, at.File)
		return p, nil
	case there:
		return plan{}, &Problem{
			Kind: KindReset, Diverged: true,
			At: at,
			Reason: fmt.Sprintf("the source's file %s has only %d bytes: it was reset, restored, or lost the end "+
				"of its binlog in a crash", file.name, file.size),
			Action: "compare the source's data with kingbus's binlog; " + otherFiles,
		}
	case !purged:
		return plan{}, &Problem{
			Kind: KindReset, Diverged: true,
			At: at,
			Reason: fmt.Sprintf("the source no longer has the file %s, only %s to %s: it was reset or restored, or "+
				"log_bin was changed", at.File, oldest, newest),
			Action: otherFiles,
		}
	}
	if f.gtidMode != "ON" || s.source.Variables["gtid_mode"] != "ON" {
		return plan{}, &Problem{
			Kind: KindLostHistory, Diverged: true,
			At: at,
			Reason: fmt.Sprintf("the source has purged %s, which kingbus was reading. Its oldest file is %s. "+
				"Without GTIDs it is not known whether events in between are missing", at.File, oldest),
			Action: restoreFiles,
		}
	}
	return planAfterPurge(at, oldest), nil // checkPurged has shown that the stream has all GTIDs from before it
}

// planAfterPurge returns the plan that continues with the oldest file, if the source has purged a position.
func planAfterPurge(at binlog.Position, oldest string) plan {
	return plan{
		at: binlog.Position{File: oldest, Pos: binlog.MagicSize}, ask: binlog.MagicSize, purged: true,
		lost: fmt.Sprintf("the source has purged its files from %s on; kingbus has all their GTIDs, and continues "+
			"with %s", at, oldest),
	}
}

// beginsAfter reports whether the source's files begin after all transactions that the stream has. So
// these files are new, even if they have old names. If the source had been reset and had used the same
// GTIDs for other transactions, these would be in its files.
func beginsAfter(f *facts, s standing) bool {
	return canFollow(f, s) && f.purged.ContainsSet(s.executed)
}

// precedes reports whether both names belong to the same series of files, and a comes first.
func precedes(a, b string) bool {
	x, n := numberOf(a)
	y, m := numberOf(b)
	return x == y && n < m
}

// numberOf splits the name of a binlog file into its base and its number. It returns "" and 0 if the name
// has no number.
func numberOf(name string) (base string, number uint64) {
	dot := strings.LastIndexByte(name, '.')
	number, err := strconv.ParseUint(name[dot+1:], 10, 64)
	if err != nil {
		return "", 0
	}
	return name[:dot+1], number
}

// clip shortens a set for a message.
func clip(s gtid.Set) string {
	const most = 1000
	text := strings.ReplaceAll(s.String(), "\n", "")
	if len(text) > most {
		return text[:most] + "…"
	}
	return text
}

// sameFormat compares the stored format description with the one that the source sends when a link
// resumes. If the request goes by position, beyond position 4, the source has set end_log_pos and
// the creation time to 0, and has updated the checksum; MySQL 5.6 does that with GTIDs, too. The
// stored creation time is 0 if the source left out the first transactions of the file.
func sameFormat(stored, sent []byte) (bool, error) {
	a, err := binlog.ParseFormatDescription(stored)
	if err != nil {
		return false, fmt.Errorf("the stored format description: %w", err)
	}
	b, err := binlog.ParseFormatDescription(sent)
	if err != nil {
		return false, err
	}
	x, _ := binlog.ParseHeader(stored)
	y, _ := binlog.ParseHeader(sent)
	return x.Timestamp == y.Timestamp && x.ServerID == y.ServerID && x.Length == y.Length &&
		(x.LogPos == y.LogPos || y.LogPos == 0) &&
		a.ServerVersion == b.ServerVersion && string(a.HeaderLengths) == string(b.HeaderLengths) &&
		a.Checksum == b.Checksum && a.HasChecksum == b.HasChecksum &&
		(a.Created == b.Created || a.Created == 0 || b.Created == 0), nil
}
