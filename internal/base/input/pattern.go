package input

import (
	"regexp"
	"sync"
)

// Pattern returns a regular expression that is compiled at its first use. Use it for a package's variable with a
// large count, such as {0,200}: the compiler copies the repeated part, and each start of kingbus would pay for that.
func Pattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
