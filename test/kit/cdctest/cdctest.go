// Package cdctest builds and runs the CDC clients of test/cdc, for the packages in test/e2e.
package cdctest

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/wait"
)

// Programs is the directory in which test/cdc/build.sh builds the clients.
const Programs = "../../../bin/cdc"

// Client is a directory of test/cdc, and the installed programs that build and run it.
type Client struct {
	name     string
	programs []string

	once sync.Once
	err  error
}

// The clients.
var (
	JavaClients  = &Client{name: "java", programs: []string{"javac", "mvn"}}
	PythonClient = &Client{name: "python", programs: []string{"python3"}}
	ZongJiClient = &Client{name: "zongji", programs: []string{"node", "npm"}}
	GoClient     = &Client{name: "gomysql"}
)

// Build declares the programs of the client, and builds it if it is missing or out of date.
func (c *Client) Build(t *testing.T) {
	t.Helper()
	for _, name := range c.programs {
		need.Program(t, name)
	}
	product.Track(t, "test/cdc")
	root := product.Root(t)
	c.once.Do(func() {
		out, err := exec.Command(filepath.Join(root, "test/cdc/build.sh"), Programs, c.name).CombinedOutput()
		c.err = wait.That(err == nil, "build the client %s: %v\n%s", c.name, err, out)
	})
	if c.err != nil {
		t.Fatal(c.err)
	}
}

// Java returns a command that runs one of the Java clients.
func Java(name string, args ...string) *exec.Cmd { return JavaClass(name, "Follow", args...) }

// JavaClass is Java for another class of a client.
func JavaClass(name, class string, args ...string) *exec.Cmd {
	at := filepath.Join(Programs, "java", name)
	// The connectors of Flink CDC replace classes of Debezium, so they come first.
	first, _ := filepath.Glob(at + "/lib/flink-connector-*.jar")
	path := append([]string{at + "/classes"}, first...)
	return exec.Command("java", append([]string{
		"-Xlog:disable", "-Xlog:all=warning:stderr", // otherwise, warnings of the JVM appear among the records
		"-Dlog4j.shutdownHookEnabled=false", // likewise that of Log4j if it starts during the shutdown
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--add-opens=java.base/java.util=ALL-UNNAMED",
		"--add-opens=java.base/java.lang=ALL-UNNAMED", "-cp", strings.Join(append(path, at+"/lib/*"), ":"), class,
	}, args...)...)
}

// Debezium returns a command that runs Debezium's embedded engine. Its offsets and its history of the tables
// are files in dir. The settings must have the port, the login and the server id.
func Debezium(t *testing.T, dir string, settings map[string]string) *exec.Cmd {
	t.Helper()
	all := map[string]string{
		"name":                                  "shop",
		"topic.prefix":                          "shop",
		"connector.class":                       "io.debezium.connector.mysql.MySqlConnector",
		"database.hostname":                     "127.0.0.1",
		"offset.storage":                        "org.apache.kafka.connect.storage.FileOffsetBackingStore",
		"offset.storage.file.filename":          filepath.Join(dir, "offsets"),
		"offset.flush.interval.ms":              "100",
		"schema.history.internal":               "io.debezium.storage.file.history.FileSchemaHistory",
		"schema.history.internal.file.filename": filepath.Join(dir, "history"),
		"converter.schemas.enable":              "false",
		"connect.keep.alive.interval.ms":        "1000",
	}
	maps.Copy(all, settings)
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&text, "%s=%s\n", name, all[name])
	}
	file := filepath.Join(dir, "debezium.properties")
	if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return Java("debezium", file)
}
