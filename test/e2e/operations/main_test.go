package operations

import (
	"testing"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/zones"
)

// errMounts is why the tests have no mount namespace of their own, or nil.
var errMounts error

func TestMain(m *testing.M) {
	errMounts = zones.OwnMounts()
	rig.Main(m)
}
