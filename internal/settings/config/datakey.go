package config

import (
	"errors"
	"fmt"
)

// DataKey says where the key for the data directory comes from. Without one, both fields are "".
type DataKey struct{ File, Command string }

// dataKeySettings configure the encryption at rest.
func dataKeySettings() []Setting {
	return []Setting{
		{
			Key: "data-key-file", Value: "FILE",
			Help: "file with the private key that encrypts the data directory, created by `kingbus archive key` or " +
				"`age-keygen`; keep it on another filesystem. If no key is given, the data is not encrypted",
			set: text(func(c *Config) *string { return &c.DataKey.File }),
		},
		{
			Key: "data-key-command", Value: "COMMAND",
			Help: "program that prints the key for the data directory, with its arguments, instead of " +
				"--data-key-file. It runs without a shell, for at most 10 s. A start waits until it succeeds",
			set: command(func(c *Config) *string { return &c.DataKey.Command }),
		},
	}
}

// Given reports whether there is a key.
func (k DataKey) Given() bool { return k != DataKey{} }

// Check returns an error if the key has two origins.
func (k DataKey) Check() error {
	if k.File != "" && k.Command != "" {
		return errors.New("--data-key-file and --data-key-command cannot be used together: give one of them")
	}
	return nil
}

// ReadFile returns the text of File.
func (k DataKey) ReadFile() (text, warning string, err error) {
	if text, warning, err = readSecretFile(k.File); err != nil {
		err = fmt.Errorf("--data-key-file: %w", err)
	}
	return text, warning, err
}

// PasswordFiles returns the files with passwords that the settings name.
func (c *Config) PasswordFiles() (names []string) {
	for _, who := range []string{"source", "replica", "reads"} {
		if name, ok := c.secretFile(who + "-password"); ok {
			names = append(names, name)
		}
	}
	return names
}
