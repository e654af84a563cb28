// Package replication tests the kingbus binary between a real source and real replicas and clients.
// The nodes are processes that tests kill, freeze, and cut off from each other. See test/kit/rig.
//
// TestChaos does that at random for a minute. It can run longer, and with another seed:
//
//	KINGBUS_TEST_TIER=all go test ./test/e2e/replication -run TestChaos -v -timeout 1h -chaos 10m -chaos-seed 7
package replication
