package instance

import "regexp"

var (
	// quotedStatement precedes a statement in an error of the applier, in a syntax error, and in a crash report.
	quotedStatement = regexp.MustCompile(`Query: '|Query \(\w+\): | near '`)
	// firstValue is the first position in a statement at which a secret can begin.
	firstValue = regexp.MustCompile(`(?i)['"\n#]|/\*[^!]|--|\bIDENTIFIED\b`)
	// namedSecret matches the password in a URL, and that of a key file in the log of mariadb-backup.
	namedSecret = regexp.MustCompile(`(?m)(://[^\s:/@]*:|filekey=).*$`)
)

// WithoutSecrets returns a message of a server without passwords. It ends a statement before its first string,
// because any string can be one.
func WithoutSecrets(message string) string {
	if at := quotedStatement.FindStringIndex(message); at != nil {
		if value := firstValue.FindStringIndex(message[at[1]:]); value != nil && at[1]+value[1] < len(message) {
			message = message[:at[1]+value[0]] + "…"
		}
	}
	return namedSecret.ReplaceAllString(message, "$1…")
}
