package s3

import (
	"cmp"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"kingbus/internal/base/textfile"
)

// loginFlaw returns a remark for errors, or "". The SDK reads the credentials itself. It takes spaces for a
// part of a variable, and silently skips a profile after a byte order mark. That is no error by itself,
// because another login may work.
func loginFlaw(getenv func(string) string) string {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"} {
		if value := getenv(name); strings.TrimSpace(textfile.Trim(value)) != value {
			return " (" + name + " begins or ends with a space, a line break or an invisible character: remove it)"
		}
	}
	for _, path := range []string{
		cmp.Or(getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()),
		cmp.Or(getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
	} {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
			continue
		}
		b, _ := os.ReadFile(path) // the SDK also skips a file that it cannot read
		if textfile.Decode(b) != string(b) {
			return " (" + path + " is UTF-16 or has a byte order mark: save it as UTF-8 without one)"
		}
	}
	return ""
}
