// Package upgrade tests upgrades: of kingbus from earlier releases, and of the MySQL servers behind
// it. The earlier releases come from the history of the repository. See test/kit/rig.
package upgrade
