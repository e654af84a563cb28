package rows

import (
	"testing"

	"go.uber.org/goleak"

	"kingbus/test/kit/mysqltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }
