package config

import (
	"errors"
	"maps"
)

// CA names the files of the cluster's certificate authority. Both are "" if there is none.
type CA struct{ Cert, Key string }

// caSettings configure the CA that `kingbus init` creates.
func caSettings() []Setting {
	return []Setting{
		{
			Key: "ca-cert", Value: "FILE",
			Help: "certificate (PEM) of the CA that `kingbus init` has created. With it, the node renews the " +
				"certificates that kingbus has issued, and lets machines join with a token",
			set: text(func(c *Config) *string { return &c.CA.Cert }),
		},
		{
			Key: "ca-key", Value: "FILE",
			Help: "private key (PEM) for --ca-cert",
			set:  text(func(c *Config) *string { return &c.CA.Key }),
		},
	}
}

func (ca CA) check() error {
	if (ca.Cert == "") != (ca.Key == "") {
		return errors.New("--ca-cert and --ca-key must be given together")
	}
	return nil
}

// Texts returns the text of each setting that was given, by key. It has the secrets from the
// environment, so it must not be shown. Of a secret and its file, it has only the one that applies.
func (c *Config) Texts() map[string]string {
	texts := maps.Clone(c.texts)
	for _, s := range Settings() {
		if !s.Secret {
			continue
		}
		if _, fromFile := c.secretFile(s.Key); fromFile {
			delete(texts, s.Key)
		} else {
			delete(texts, s.Key+"-file")
		}
	}
	return texts
}
