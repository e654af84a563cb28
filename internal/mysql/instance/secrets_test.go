package instance

import "testing"

func TestWithoutSecrets(t *testing.T) {
	const failed = "Error 'Your password is too short' on query. Default database: ''. Query: '"
	for message, want := range map[string]string{
		failed + "create user a identified via ed25519 using password('pw')'": failed + "create user a …",
		failed + "SET PASSWORD FOR a = \"pw\"'":                               failed + "SET PASSWORD FOR a = …",
		failed + "CREATE SERVER s OPTIONS (\nPASSWORD 'pw')'":                 failed + "CREATE SERVER s OPTIONS (…",
		failed + "GRANT ALL ON *.* TO a /* pw */'":                            failed + "GRANT ALL ON *.* TO a …",
		failed + "DROP TABLE t'":                                              failed + "DROP TABLE t'",
		"the right syntax to use near ''pw'' at line 1":                       "the right syntax to use near '…",
		"Query (0x7f1): ALTER USER a IDENTIFIED WITH p AS 0x70\nConnection":   "Query (0x7f1): ALTER USER a …",
		"The connection string 'mysql://u:p w@h/d' is wrong":                  "The connection string 'mysql://u:…",
		"'--key_filekey=pw'\nnext":                                            "'--key_filekey=…\nnext",
		"Duplicate entry '1' for key 'PRIMARY'":                               "Duplicate entry '1' for key 'PRIMARY'",
	} {
		if got := WithoutSecrets(message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
