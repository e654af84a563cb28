package e2e

import (
	"os"
	"testing"

	"kingbus/test/kit/s3test"
)

func TestMain(m *testing.M) {
	if order := os.Getenv(crowdVariable); order != "" {
		os.Exit(crowd(order))
	}
	for key, value := range s3test.Login() { // for all processes of the tests
		if err := os.Setenv(key, value); err != nil {
			panic(err)
		}
	}
	runTests(m)
}
