package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/base/textfile"
)

// archiveSettings configure the archive.
func archiveSettings() []Setting {
	return []Setting{
		{
			Key: "archive", Value: "URL",
			Help: "where to archive the binlog, the same on all nodes: s3://BUCKET/PREFIX?region=NAME, with " +
				"&endpoint=URL for stores other than AWS, or file:///DIR for a directory that all nodes share; if " +
				"not given, there is no archive",
			set: text(func(c *Config) *string { return &c.Archive.URL }),
		},
		{
			Key: "archive-recipient", Value: "KEY,…",
			Help: "public keys (age1…) for which the archive is encrypted; if not given, those that belong to " +
				"--archive-identity-file. The archive needs one of the two, or --archive-unencrypted",
			set: text(func(c *Config) *string { return &c.Archive.Recipients }),
		},
		{
			Key: "archive-identity-file", Value: "FILE",
			Help: "file with the private key for the archive, created by `kingbus archive key` or `age-keygen`; " +
				"without it, kingbus can write an encrypted archive, but not read it",
			set: text(func(c *Config) *string { return &c.Archive.IdentityFile }),
		},
		{
			Key: "archive-compression", Value: "ALGORITHM", Default: "zstd",
			Help: "compression of what is archived from now on: zstd or none",
			set: func(c *Config, text string) error {
				switch text = input.Word(text); text {
				case "none":
					c.Archive.Compression = ""
				case "zstd":
					c.Archive.Compression = text
				default:
					return fmt.Errorf("%.64q is neither zstd nor none", text)
				}
				return nil
			},
		},
		{
			Key: "archive-lag", Value: "DURATION", Default: "5s",
			Help: "how far the archive may be behind; a lower value needs more requests to the store",
			set: input.DurationField(
				func(c *Config) *time.Duration { return &c.Archive.Lag }, 100*time.Millisecond, time.Hour,
			),
		},
	}
}

// ReadIdentities returns the trimmed text of the file with private keys, or "" if there is none.
func (a Archive) ReadIdentities() (text, warning string, err error) {
	if a.IdentityFile == "" {
		return "", "", nil
	}
	text, warning, err = readSecretFile(a.IdentityFile)
	text = textfile.Trim(text)
	if err == nil && strings.TrimSpace(text) == "" {
		err = errors.New("it is empty")
	}
	if err != nil {
		return "", "", fmt.Errorf("--archive-identity-file: %w", err)
	}
	return text, warning, nil
}

var bucketVariable = regexp.MustCompile(`^(AWS_\w+|SSL_CERT_(FILE|DIR)|(?i:https?|no)_(?i:proxy))$`)

// IsBucketVariable reports whether another program needs a variable of a node to reach the same bucket.
func IsBucketVariable(name string) bool { return bucketVariable.MatchString(name) }
