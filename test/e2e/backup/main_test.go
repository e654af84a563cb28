package backup

import (
	"os"
	"testing"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/s3test"
)

func TestMain(m *testing.M) {
	for key, value := range s3test.Login() { // for all processes of the tests
		if err := os.Setenv(key, value); err != nil {
			panic(err)
		}
	}
	rig.Main(m)
}
