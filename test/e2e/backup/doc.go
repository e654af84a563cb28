// Package backup tests backups and their restores with real servers. It has only tests.
package backup
