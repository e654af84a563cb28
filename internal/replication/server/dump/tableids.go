package dump

// Table ids are valid only in the server process that has assigned them, and a connection to kingbus outlives
// that process. Each new process begins a new file, so most clients forget the ids at each ROTATE.
//
// python-mysql-replication forgets them only at a ROTATE with a timestamp, and a file has no such ROTATE after a
// restart or a change of the source. So this client gets a timestamp in the artificial ROTATE. Other clients must
// not get one: mysqlbinlog --raw would write the event into its file.

// keepsTableIDs reports whether the client keeps table ids after a ROTATE without a timestamp.
func (c *Client) keepsTableIDs() bool { return c.Conn.Attribute("_client_name") == "pymysql" }

// rotateTime returns the timestamp for the artificial ROTATE into the next file.
func (d *Dump) rotateTime() uint32 {
	// After a reconnect by position, the client can be between a TABLE_MAP and its rows. By GTID, it begins
	// again at its first position, which an earlier server may have written.
	resumes := d.at.file == "" && !d.req.GTID
	if !d.req.keepsTableIDs || resumes || d.at.next.Name != "" {
		return 0
	}
	return max(d.progress.Timestamp, 1) // not the present time, because programs read up to a time
}
