package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"kingbus/internal/settings/config"
)

// TestNodeEnvironment: a command gets the node's variables, key and login, unless it is about another node or archive.
func TestNodeEnvironment(t *testing.T) {
	const bucket = "s3://own/kingbus?region=r"
	settings := filepath.Join(t.TempDir(), "kingbus.yaml")
	err := errors.Join(
		os.WriteFile(settings, []byte("archive: "+bucket+"\narchive-identity-file: /own.key\n"), 0o600),
		os.WriteFile(filepath.Join(filepath.Dir(settings), "environment"),
			[]byte("KINGBUS_ADMIN_TOKEN_FILE=/token\nAWS_ACCESS_KEY_ID=node\nAWS_SECRET_ACCESS_KEY=hush\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ variable, shell, want string }{
		{"", "", "/token /own.key hush"},
		{"KINGBUS_ARCHIVE=" + bucket, "", "/token /own.key hush"},
		{"KINGBUS_ARCHIVE_IDENTITY_FILE=/copy.key", "", "/token /copy.key hush"},
		{"", "AWS_ACCESS_KEY_ID", "/token /own.key "},
		{"", "AWS_EC2_METADATA_DISABLED", "/token /own.key hush"},
		{"KINGBUS_ARCHIVE=s3://other/kingbus?region=r", "", "  "},
		{"KINGBUS_ADMIN=https://other:8307", "", "  "},
	} {
		for _, variable := range os.Environ() {
			if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
				unset(t, name)
			}
		}
		unset(t, "AWS_ACCESS_KEY_ID")
		unset(t, "AWS_SECRET_ACCESS_KEY")
		if c.shell != "" {
			t.Setenv(c.shell, "shell")
		}
		in := config.Input{Environ: strings.Fields(c.variable), Fallback: settings}
		cfg, err := LoadSettings(&cobra.Command{}, Process{}, in, true)
		if err != nil {
			t.Fatal(err)
		}
		got := cfg.Admin.TokenFile + " " + cfg.Archive.IdentityFile + " " + os.Getenv("AWS_SECRET_ACCESS_KEY")
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// unset removes a variable until the end of the test.
func unset(t *testing.T, name string) {
	t.Setenv(name, "")
	if err := os.Unsetenv(name); err != nil {
		t.Fatal(err)
	}
}
