// Package secrets checks that the passwords, tokens and keys of a site stay where they belong. It has only tests.
package secrets
