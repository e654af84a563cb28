// Package endurance runs the set-up of docs/production.md under a steady load, with failovers, backups, retention
// and Debezium. Resources must stay flat, and all copies of the data must be equal at the end.
//
// `make endurance` runs it for hours: see docs/internals/tests.md. `make soak` runs one short period.
package endurance
