// Package notifying keeps the addresses of the webhook and of the heartbeat in the settings of the cluster. They are
// secrets, so no response, log or event has them. The archive has the settings only if it is encrypted.
package notifying

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
)

// record is the value of formats.NotifyURLsKey.
type record struct {
	Webhook   string `json:"webhook,omitempty"`
	Heartbeat string `json:"heartbeat,omitempty"`
	// Paused is set by a recovery from the archive, because a drill must not feed the monitor of the real site.
	Paused bool `json:"paused,omitempty"`
}

func recordIn(values map[string]json.RawMessage) (r record, _ error) {
	if value := values[formats.NotifyURLsKey]; value != nil && meta.Decode(value, &r) != nil {
		return record{}, errors.New("the addresses in the settings of the cluster cannot be read: set them again")
	}
	return r, nil
}

// ResumeCommand ends the pause after a recovery.
const ResumeCommand = "notify set --resume"

// Address returns the cluster's address for one of config.URLKeys. It is zero if there is none.
func Address(now meta.Settings, key string) (config.Secret, error) {
	r, err := recordIn(now.Values)
	text := r.Webhook
	if key == config.HeartbeatURL {
		text = r.Heartbeat
	}
	switch {
	case err != nil:
		return config.Secret{}, err
	case r.Paused && text != "":
		return config.Secret{}, fmt.Errorf("it is paused since the recovery: unless this is a drill, run `kingbus %s`",
			ResumeCommand)
	}
	return config.ParseURL(key, text)
}

// Pause changes the settings for a recovered cluster.
func Pause(values map[string]json.RawMessage) {
	if r, err := recordIn(values); err == nil && r != (record{}) {
		r.Paused = true
		values[formats.NotifyURLsKey] = meta.Encode(r)
	}
}

// Change is a request to set the addresses of the cluster.
type Change struct {
	// Webhook and Heartbeat are URLs. A missing one stays as it is, and "" removes it.
	Webhook   *string `json:"webhook,omitempty"`
	Heartbeat *string `json:"heartbeat,omitempty"`
	// Resume ends the pause that a recovery from the archive has begun.
	Resume bool `json:"resume,omitempty"`
}

// Check returns an error if an address is invalid. The error does not quote it.
func (c Change) Check() error {
	for key, text := range map[string]*string{config.NotifyURL: c.Webhook, config.HeartbeatURL: c.Heartbeat} {
		if text == nil {
			continue
		}
		if _, err := config.ParseURL(key, *text); err != nil {
			return err
		}
	}
	return nil
}

// Apply returns the settings to change. A new address during the pause removes the other one, which would otherwise
// have to stay paused by itself.
func (c Change) Apply(now meta.Settings) map[string]json.RawMessage {
	r, _ := recordIn(now.Values) // this replaces a value that cannot be read
	if r.Paused && !c.Resume && (c.Webhook != nil || c.Heartbeat != nil) {
		r = record{}
	}
	r.Paused = r.Paused && !c.Resume
	if c.Webhook != nil {
		r.Webhook = strings.TrimSpace(*c.Webhook)
	}
	if c.Heartbeat != nil {
		r.Heartbeat = strings.TrimSpace(*c.Heartbeat)
	}
	var value json.RawMessage
	if r.Webhook != "" || r.Heartbeat != "" {
		value = meta.Encode(r)
	}
	if bytes.Equal(value, now.Values[formats.NotifyURLsKey]) {
		return nil
	}
	return map[string]json.RawMessage{formats.NotifyURLsKey: value}
}
