// Package e2e tests the real program with real sources and replicas (test/kit/mysqltest).
// The nodes are processes that tests kill, freeze, and cut off from each other.
//
// TestChaos does that at random for a minute. It can run longer, and repeat a run with the seed
// that it prints:
//
//	go test -race -run TestChaos -v -timeout 1h ./test/e2e -chaos 10m -chaos-seed 7
//
// A failed test keeps the logs, the data folders and the source's binlogs, and prints their path.
package e2e
