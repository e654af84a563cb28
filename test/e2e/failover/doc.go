// Package failover tests how the kingbus binary replaces its source: switchovers, failovers, fencing,
// and the return of the old source. See test/kit/rig.
//
// TestFailovers and TestCuts cause random faults. They can run longer, and with another seed:
//
//	KINGBUS_TEST_TIER=all go test ./test/e2e/failover -run TestCuts -v -timeout 2h -cuts 50 -cut-seed 7
package failover
