package optionfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOption has the values that my_print_defaults of MySQL 8.4 prints.
func TestOption(t *testing.T) {
	for text, want := range map[string]string{
		`"a#b" # c`: "a#b", `a#b`: "a", `'a\'#b\s\\\q'`: `a'#b \\q`, `a"b#c`: `a"b#c`, `a b ;c`: "a b ;c",
		`"a'`: `"a'`, `a\`: `a\`,
	} {
		if name, got := option("loose_password = " + text); name != "password" || got != want {
			t.Errorf("%s: %s is %q, want %q", text, name, got, want)
		}
	}
}

type files map[string]string

func (f files) save(t *testing.T) Places {
	root := t.TempDir()
	for name, text := range f {
		path, data := filepath.Join(root, name), []byte(strings.ReplaceAll(text, "$ROOT", root))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return Places{Root: root, Home: "/home"}
}

// golden returns the file of `mysql_config_editor set --user=ann --host=db1 --port=3307 --password` (8.4).
func golden(t testing.TB) []byte {
	data, err := os.ReadFile("testdata/mylogin.cnf")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

const own, ann = "home/.my.cnf", "[client]\nuser=ann\npassword=pw\n"

func TestPasswordFor(t *testing.T) {
	for _, c := range []struct {
		files                  files
		user, host, port, want string
	}{
		{files{own: ann}, "ann", "127.0.0.1", "3307", "pw"},
		{files{own: ann}, "bob", "localhost", "", ""},
		{files{own: ann}, "ann", "db1", "3306", ""},
		{files{own: ann + "host=DB1"}, "ann", "db1", "3306", "pw"},
		{files{own: ann + "host=db1"}, "ann", "localhost", "", ""},
		{files{own: ann + "port=3307"}, "ann", "::1", "3306", ""},
		{files{own: "[mysql]\npassword=pw"}, "self", "localhost", "", "pw"},
		{files{own: "[mysql]\npassword=pw"}, "ann", "localhost", "", ""},
		{files{own: ann + "[mysqld]\nuser=mysql\n[mysqldump]\npassword=x"}, "ann", "localhost", "", "pw"},
		{files{own: "\ufeff; x\r\n[Client] # y\r\n\tuser = 'ann' \r\npassword= pw\r\n"}, "ann", "localhost", "", "pw"},
		{files{own: "\xff\xfe" + strings.Join(strings.Split(ann, ""), "\x00") + "\x00"}, "ann", "::1", "", "pw"},
		{files{"etc/my.cnf": ann, own: "[client]\nuser=bob"}, "bob", "localhost", "", ""},
		{files{"etc/my.cnf": ann, own: "[client]\nhost=db1"}, "ann", "db1", "", ""},
		{files{"etc/my.cnf": ann, own: "[client]\npassword"}, "ann", "localhost", "", ""},
		{files{own: ann + "!include $ROOT/no\n!include $ROOT/a", "a": ann + "password=a"}, "ann", "::1", "", "a"},
		{files{"etc/mysql/my.cnf": "!includedir $ROOT/d", "d/a.cnf": ann, "d/b.bak": "x"}, "ann", "::1", "", "pw"},
		{files{own: ann, "home/.mylogin.cnf": string(golden(t))}, "ann", "db1", "3307", `"se#cr et"`},
	} {
		client, err := Read(c.files.save(t))
		got, _ := client.PasswordFor(c.user, "self", c.host, c.port)
		if err != nil || client.Warnings != nil || got.Text != c.want {
			t.Errorf("%q: got %q, %v, %v", c, got.Text, client.Warnings, err)
		}
	}
}

func TestIgnored(t *testing.T) {
	for want, f := range map[string]files{
		"no group":  {own: "password=hidden"},
		"line 4":    {own: ann + "[hidden"},
		"depth":     {own: ann + "!include $ROOT/" + own},
		"corrupt":   {"home/.mylogin.cnf": ann},
		"may write": {own: ann},
	} {
		p := f.save(t)
		if want == "may write" {
			if err := os.Chmod(filepath.Join(p.Root, own), 0o666); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Read(p)
		said := fmt.Sprint(c.Warnings)
		if err != nil || len(c.Options)+len(c.Passwords) > 0 || !strings.Contains(said, want) ||
			strings.Contains(said, "hidden") {
			t.Errorf("%s: %+v, %v", want, c, err)
		}
	}
}

func FuzzDecodeLogin(f *testing.F) {
	f.Add(golden(f))
	f.Fuzz(func(_ *testing.T, data []byte) {
		_, _ = decodeLogin(data)
		option(string(data))
	})
}

// TestVerifyPrefixes: the last form of the switch wins, as in the clients.
func TestVerifyPrefixes(t *testing.T) {
	for line, want := range map[string]string{
		"skip-ssl-verify-server-cert": "0", "loose_disable_ssl_verify_server_cert": "0",
		"skip-ssl-verify-server-cert=0": "1", "enable-ssl-verify-server-cert": "1",
		"enable-ssl-verify-server-cert=0": "0", "skip-column-names": "on",
	} {
		client, err := Read(files{"etc/my.cnf": "[client]\nssl-verify-server-cert=on", own: ann + line}.save(t))
		if got := client.Options["ssl-verify-server-cert"]; err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", line, got, err, want)
		}
	}
}
