package api

import "kingbus/internal/settings/notifying"

// OpTestNotifications makes a node call the addresses in its own settings.
var OpTestNotifications = exchange[None, Notified]("POST /api/v1/notifications/test", "testNotifications", MayChange,
	"Send a test from this node to its notify-url, and call its heartbeat-url once")

// Notified is the result of a test of the notifications.
type Notified struct {
	// Accepted has the settings whose receivers have accepted the test.
	Accepted []string `json:"accepted"`
}

// OpSetNotifications changes the addresses that all nodes share.
var OpSetNotifications = exchange[notifying.Change, Overridden]("POST /api/v1/notifications", "setNotifications",
	MayChange,
	"Store the secret addresses of the webhook and the heartbeat in the cluster, or resume them after a recovery",
	takes("addresses for notifications"))

// Overridden is the result of a change of those addresses.
type Overridden struct {
	// Own has the settings for which this node keeps using an address of its own.
	Own []string `json:"own,omitempty"`
}
