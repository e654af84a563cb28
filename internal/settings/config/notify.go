package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// The keys of the secret settings with the addresses for notifications.
const (
	NotifyURL    = "notify-url"
	HeartbeatURL = "heartbeat-url"
)

// URLKeys returns NotifyURL and HeartbeatURL.
func URLKeys() []string { return []string{NotifyURL, HeartbeatURL} }

func notifySettings() []Setting {
	return []Setting{
		{
			Key: NotifyURL + "-file", Value: "FILE",
			Help: "file with the URL of a webhook for events and lasting findings (or set KINGBUS_NOTIFY_URL)",
		},
		{Key: NotifyURL, Secret: true, Help: "URL of a webhook for events and lasting findings"},
		{
			Key: HeartbeatURL + "-file", Value: "FILE",
			Help: "file with a URL that the leader calls each minute while all is well (or set KINGBUS_HEARTBEAT_URL)",
		},
		{Key: HeartbeatURL, Secret: true, Help: "URL that the leader calls each minute while all is well"},
	}
}

// checkURLFile refuses an address in place of its file, because errors and lists show the names of files.
func checkURLFile(key, text string) error {
	key, isFile := strings.CutSuffix(key, "-file")
	if isFile && slices.Contains(URLKeys(), key) && strings.Contains(text, "://") {
		return errors.New("the URL is a secret: write it into a file, and give the name of that file")
	}
	return nil
}

// maxURL is the length of the longest address, in bytes.
const maxURL = 4096

// ReadURL reads one of URLKeys again. The result is zero if the setting is missing or empty.
func (c *Config) ReadURL(key string) (Secret, error) {
	text, _, _, err := c.readSecret(key)
	if err != nil {
		return Secret{}, fmt.Errorf("%s-file: %w", key, err)
	}
	return ParseURL(key, text)
}

// ParseURL checks the text for one of URLKeys. The result is zero if the text is empty.
func ParseURL(key, text string) (Secret, error) {
	if text = strings.TrimSpace(text); text == "" {
		return Secret{}, nil
	}
	u, err := url.Parse(text) // its error quotes the text
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || len(text) > maxURL ||
		strings.ContainsAny(text, " \r\n") {
		return Secret{}, fmt.Errorf("%s must be one line like https://HOST/PATH, of at most %d bytes", key, maxURL)
	}
	return Secret{text}, nil
}

// urlWarnings returns what is wrong with the addresses. That does not stop a node, because commits wait for it.
func (c *Config) urlWarnings() (warnings []string) {
	for _, key := range URLKeys() {
		_, _, warning, _ := c.readSecret(key)
		if _, err := c.ReadURL(key); err != nil {
			warning = err.Error()
		}
		warnings = append(warnings, warning)
	}
	return warnings
}
