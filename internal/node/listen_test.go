package node

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// TestAwaitAddresses: a start waits for addresses that appear late, but not for ever.
func TestAwaitAddresses(t *testing.T) {
	for _, tt := range []struct{ after, want time.Duration }{
		{0, 0}, {5 * time.Second, 5 * time.Second}, {time.Hour, addressPatience},
	} {
		bubble.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitAddresses(t.Context(), slog.New(slog.DiscardHandler), []string{"", "db1:1", "db2:1"},
				func(address string) error {
					if address == "db2:1" && time.Since(began) < tt.after {
						return errors.New("no such host")
					}
					return nil
				})
			if got := time.Since(began); got != tt.want {
				t.Errorf("an address appears after %v: waited %v, want %v", tt.after, got, tt.want)
			}
		})
	}
}

func TestOnThisMachine(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1:1": true, ":1": true, "[::1]:1": true, "127.0.0.1": true,
		"192.0.2.1:1": false, // reserved for documentation
	} {
		if err := onThisMachine(address); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
	}
}
