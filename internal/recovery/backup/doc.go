// Package backup makes backups. A backup is a data directory that a scratch server has started, read and shut down
// cleanly. Create has these steps:
//
//  1. It copies the best of some servers, or takes the copy that a user has made.
//  2. Package datacopy recovers the copy, and finds its place in the archive.
//  3. Package integrity reads all its tables and pages.
//  4. Package backups stores it beside the binlog. If that fails, the copy stays for Resume.
//
// Only commands make backups, and never a node. Package restorer restores and tests them.
package backup
