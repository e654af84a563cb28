package cli

import (
	"io"
	"slices"
	"strings"

	"kingbus/internal/storage/archive/store"
)

// Process has the parts of the process that a command uses. Commands get them from here, so that tests can run
// many command lines in one process.
type Process struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string
	// Version is the number of this release.
	Version string
	// Settings is the file with the settings for commands that use a node's API without any
	// settings of their own. "" means no file.
	Settings string
	// MySQLRoot is the Root of optionfile.Places.
	MySQLRoot string
	// Patience is that of --store-wait, or nil.
	Patience *store.Patience

	args       []string   // the command line, without the name of the binary
	printed    *[]string  // args after each Pin
	completing bool       // a shell asks for completions
	doubts     *doubtList // for --strict
}

// ForRun returns the process for one run of a command line. Create the commands from the result.
func (p Process) ForRun(args []string) Process {
	p.args, p.completing, p.doubts = args, slices.ContainsFunc(args, isCompletion), &doubtList{}
	p.printed = &args
	return p
}

// Getenv returns the last value of a variable, or "".
func (p Process) Getenv(name string) (value string) {
	for _, variable := range p.Environ {
		if rest, is := strings.CutPrefix(variable, name+"="); is {
			value = rest
		}
	}
	return value
}

// Packaged is the settings file of the Debian package.
const Packaged = "/etc/kingbus/kingbus.yaml"
