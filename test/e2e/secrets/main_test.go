package secrets

import (
	"testing"

	"kingbus/test/kit/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
