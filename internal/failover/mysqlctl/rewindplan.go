package mysqlctl

import "kingbus/internal/mysql/gtid"

// MaxRewind limits the binlog file with the transactions of a rewind, in bytes.
const MaxRewind = 64 << 20

// RewindPlan is what a rewind has found before it changes a server. With the stored plan, any node can tell how
// far the rewind has come.
type RewindPlan struct {
	// Errant are the transactions to remove, and Keep all others of the server.
	Errant gtid.Set `json:"errant"`
	Keep   gtid.Set `json:"keep"`
	// Marker is the GTID of the transaction that reverses the rows. No other transaction ever has it.
	Marker string `json:"marker"`
	// Rows counts the row changes to reverse.
	Rows uint64 `json:"rows"`
	// File is the server's newest binlog file. A restart begins another one.
	File string `json:"file"`
	// Resume is the gtid_slave_pos of a MariaDB after the rewind.
	Resume string `json:"resume,omitempty"`
	// ReadOnlySessions says that a MySQL had transaction_read_only before the rewind, and so keeps it.
	ReadOnlySessions bool `json:"read_only_sessions,omitempty"`
	// Scanned is the size in bytes of the tables without a key, which the rewind reads twice. It is not stored.
	Scanned uint64 `json:"-"`
}

// RewindRefusal says why a server cannot be rewound. Another attempt would not help. The text has no row data.
type RewindRefusal struct {
	Why string
	// Fix is what would allow a rewind, or "" if the server needs a rebuild.
	Fix string
	// Rebuildable means that the obstacle is a cascade or the size, and says nothing against the server.
	Rebuildable bool
}

func (r *RewindRefusal) Error() string { return r.Why }
