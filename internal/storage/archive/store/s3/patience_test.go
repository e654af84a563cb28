package s3

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/smithy-go"

	"kingbus/internal/storage/archive/store"
)

func TestPatience(t *testing.T) {
	busy, unknownHost := &smithy.GenericAPIError{Code: "SlowDown"}, &net.DNSError{IsNotFound: true}
	for name, c := range map[string]struct {
		err         error
		answered    bool
		outage      time.Duration
		least, most time.Duration // of the wait
	}{
		"outage":        {busy, false, 20 * time.Minute, 20 * time.Minute, 21 * time.Minute},
		"too long":      {busy, false, time.Hour, 30 * time.Minute, 31 * time.Minute},
		"denied":        {&smithy.GenericAPIError{Code: "AccessDenied"}, true, time.Hour, 0, 0},
		"wrong address": {unknownHost, false, time.Hour, time.Second, time.Minute},
		"DNS fails":     {unknownHost, true, 20 * time.Minute, 20 * time.Minute, 21 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var told []string
				r, began := patient, time.Now()
				r.answered = new(atomic.Bool)
				r.answered.Store(c.answered)
				r.patience = &store.Patience{Limit: 30 * time.Minute, Tell: func(s string) { told = append(told, s) }}
				request := func(context.Context) error {
					if time.Since(began) < c.outage {
						return c.err
					}
					return nil
				}
				err := r.do(t.Context(), request, nil)
				took := time.Since(began)
				if took < c.least || took > c.most || (err == nil) != (c.outage <= c.most) {
					t.Errorf("got %v after %s", err, took)
				}
				if n := len(told); n < int(took/time.Minute)/2 || n > int(took/time.Minute)+2 ||
					err == nil && !strings.Contains(told[n-1], "works again") {
					t.Errorf("after %s: %q", took, told)
				}
				_ = r.do(t.Context(), request, nil)
				if again := time.Since(began) - took; again > time.Minute {
					t.Errorf("the next request has waited for another %s", again)
				}
			})
		})
	}
}
