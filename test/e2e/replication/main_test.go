package replication

import (
	"os"
	"testing"

	"kingbus/test/kit/rig"
)

func TestMain(m *testing.M) {
	if order := os.Getenv(crowdVariable); order != "" {
		os.Exit(crowd(order))
	}
	rig.Main(m)
}
