package formats

// Newest is the newest data format that this kingbus writes.
const Newest = 13

// Oldest is the oldest data format that this kingbus writes, which is that of 0.10.0. A node reads all older ones,
// but runs only Raft until its cluster has this format. So only later formats need a check before a feature is used.
const Oldest = 12

// The data formats that introduced features. Those up to Oldest only describe archives, which older
// releases may have written, or must refuse.
const (
	// Histories is for links that begin a new history.
	Histories = 6
	// Backups is for backups in the archive. An older leader would remove the binlog that they need.
	Backups = 7
	// ArchiveMinimum is for archives that name the oldest format which may read them.
	ArchiveMinimum = 7
	// LongTerm is for pinned, monthly and yearly backups, which an older leader would remove.
	LongTerm = 8
	// LeaderCompares is for the password with which the leader compares suspect tables, and all that follows from it.
	LeaderCompares = 13
	// Cascades is for trusting a replica after a REPLACE. An older node lets replicas repeat logged cascades.
	Cascades = 13
)

// Version describes a data format for docs/format/records.md.
type Version struct {
	Number uint16
	// Added is what the format added to the log and the checkpoints.
	Added string
}

// Versions returns the data formats from 1 to Newest.
func Versions() []Version {
	return []Version{
		{1, "the first format"},
		{2, "entries of kind 6 (settings); `restart` in entries of kind 3; `settings` and the source's " +
			"`clock_ahead` in the state"},
		{3, "summaries in entries of kind 1; several sources in turn"},
		{4, "`time` in entries of kind 2 and `settings` in entries of kind 5; `ended` of the files in the state"},
		{5, "MariaDB's GTIDs in summaries, and its unknown event types; `listed` and `deleted` in the " +
			"state; managed servers that are a MariaDB, or that kingbus only follows"},
		{6, "`history` in entries of kind 3; `older` in the state"},
		{7, "`skipped` in a `history`. Every leader knows rewinds, " +
			"the limits of failovers, and backups"},
		{8, "nothing. Every node knows the settings that are marked with 8, and `rejoin=rebuild`"},
		{9, "nothing. Every node knows the settings that are marked with 9"},
		{10, "nothing. Every node knows the settings that are marked with 10"},
		{11, "nothing. Every node knows the settings that are marked with 11"},
		{12, "nothing. Every node knows the settings that are marked with 12"},
		{13, "nothing. Every node knows the settings that are marked with 13"},
	}
}
