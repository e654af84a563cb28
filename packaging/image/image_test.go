package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/wait"
)

// build returns the image of the Dockerfile, with a program that was just built.
func build(t *testing.T) *image {
	t.Helper()
	source := t.TempDir()
	if err := os.MkdirAll(filepath.Join(source, "bin/data"), 0o755); err != nil {
		t.Fatal(err)
	}
	licenses, err := exec.Command("../licenses.sh").Output()
	if err := errors.Join(err, os.WriteFile(filepath.Join(source, "bin/LICENSES-THIRD-PARTY"), licenses, 0o600),
		os.WriteFile(filepath.Join(source, "LICENSE"), read(t, "../../LICENSE"), 0o600)); err != nil {
		t.Fatal(err)
	}
	product.Build(t, filepath.Join(source, "bin/kingbus"))
	if err := os.Chmod(filepath.Join(source, "bin/kingbus"), 0o700); err != nil { // as with umask 077
		t.Fatal(err)
	}
	text, err := os.ReadFile("../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	im, err := parse(string(text))
	if err != nil {
		t.Fatal(err)
	}
	im.name, im.arch, im.source, im.created = "kingbus:test", "amd64", source, time.Unix(1e9, 0).UTC()
	return im
}

// untar returns the files of an archive, by name.
func untar(t *testing.T, r io.Reader) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err == nil {
			files[h.Name], err = io.ReadAll(in)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func digest(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// unpack follows the descriptors of an archive to the layer, and checks every digest. It unpacks the
// layer into root, with the owners in it, and returns the configuration.
func unpack(t *testing.T, text []byte, root string) v1.Config {
	t.Helper()
	files := untar(t, bytes.NewReader(text))
	blob := func(d v1.Descriptor, v any) []byte {
		b := files[blobPath(d)]
		if digest(b) != d.Digest.String() || int64(len(b)) != d.Size {
			t.Fatalf("the blob of %+v has %d bytes and %s", d, len(b), digest(b))
		}
		if v != nil {
			if err := json.Unmarshal(b, v); err != nil {
				t.Fatal(err)
			}
		}
		return b
	}
	var top v1.IndexManifest
	var m v1.Manifest
	var conf v1.ConfigFile
	if err := json.Unmarshal(files["index.json"], &top); err != nil || len(top.Manifests) != 1 {
		t.Fatalf("index.json: %v: %s", err, files["index.json"])
	}
	blob(top.Manifests[0], &m)
	blob(m.Config, &conf)
	z, err := gzip.NewReader(bytes.NewReader(blob(m.Layers[0], nil)))
	if err != nil {
		t.Fatal(err)
	}
	layer, err := io.ReadAll(z)
	if err != nil || digest(layer) != conf.RootFS.DiffIDs[0].String() {
		t.Fatalf("the layer has %s, and %s in the configuration: %v", digest(layer), conf.RootFS.DiffIDs[0], err)
	}
	extract(t, layer, root)
	return conf.Config
}

// extract unpacks a layer into root, with the owners in it.
func extract(t *testing.T, layer []byte, root string) {
	t.Helper()
	cmd := exec.Command("tar", "--extract", "--same-owner", "--same-permissions", "--directory", root)
	cmd.Stdin = bytes.NewReader(layer)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
}

// start makes what a container runtime makes: namespaces, a read-only root with /proc, and a volume.
// Then it becomes the program of the image, as process 1.
const start = `set -e
root=$1 user=$2; shift 2
ip link set lo up
mount --bind "$root" "$root"
mount --bind "$root/data" "$root/data"
mount -o remount,bind,ro "$root"
mount -t proc proc "$root/proc"
exec chroot --userspec="$user" "$root" "$@"`

// TestContainer runs the image that this program writes.
func TestContainer(t *testing.T) {
	need.NoRace(t)
	need.Root(t)
	need.Program(t, "ip")
	var text bytes.Buffer
	if err := build(t).write(&text); err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	runContainer(t, root, unpack(t, text.Bytes(), root))
	if !bytes.Contains(read(t, root+"/licenses/LICENSES-THIRD-PARTY"), []byte("==== go.etcd.io/raft/v3 ====")) {
		t.Error("the image lacks the licence of a library")
	}
}

// runContainer runs an unpacked image: as its user, with a read-only root, and as process 1.
func runContainer(t *testing.T, root string, conf v1.Config) {
	t.Helper()
	if err := errors.Join(os.Chmod(root, 0o755), os.Mkdir(filepath.Join(root, "proc"), 0o755)); err != nil {
		t.Fatal(err)
	}

	args := append([]string{"-c", start, "sh", root, conf.User}, append(conf.Entrypoint, conf.Cmd...)...)
	node := exec.Command("/bin/sh", args...)
	node.Env = append(conf.Env, "PATH="+os.Getenv("PATH"))
	node.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL,
		Unshareflags: syscall.CLONE_NEWNS, // makes mounts private
	}
	var log bytes.Buffer
	node.Stdout, node.Stderr = &log, &log
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	process := &child.Process{Cmd: node, Done: make(chan struct{})} // child.Start would drop the namespaces
	go func() {
		defer close(process.Done)
		process.Err = node.Wait()
	}()
	defer process.Kill()
	wait.Watch(t, func() error {
		if process.Ended() {
			return fmt.Errorf("the container ended with %v:\n%s", node.ProcessState, &log)
		}
		return nil
	})
	pid := fmt.Sprint(node.Process.Pid)

	wait.For(t, "the health check", func() error {
		enter := strings.Fields("--mount --net --pid --root --setuid 65532 --setgid 65532 --target " + pid)
		check := exec.Command("nsenter", append(enter, conf.Healthcheck.Test[1:]...)...)
		check.Env = conf.Env
		out, err := check.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	for line := range strings.Lines(string(read(t, "/proc/"+pid+"/status"))) {
		if name, value, _ := strings.Cut(line, ":"); name == "Uid" && strings.Fields(value)[0] != "65532" {
			t.Errorf("it runs as user %s", value)
		}
	}

	// An orphan in the container becomes a child of process 1.
	before := children(t, pid)
	orphan := exec.Command("nsenter", "--target", pid, "--pid", "sh", "-c", "sleep 0.1 >/dev/null 2>&1 & true")
	if out, err := orphan.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	wait.For(t, "the end of the orphan", func() error {
		if now := children(t, pid); now != before {
			return fmt.Errorf("process 1 has the children %s, and had %s", now, before)
		}
		return nil
	})

	if err := process.Stop(wait.Limit()); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
	if !strings.Contains(log.String(), "stopping") {
		t.Errorf("no clean stop:\n%s", log.String())
	}
}

// children returns the numbers of the children of a process. Zombies are among them.
func children(t *testing.T, pid string) string {
	t.Helper()
	return string(read(t, "/proc/"+pid+"/task/"+pid+"/children"))
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestDockerfile: instructions that this program does not know are errors, not omissions.
func TestDockerfile(t *testing.T) {
	const stage = "FROM golang AS build\nRUN make\nFROM scratch\nENTRYPOINT [\"/kingbus\"]\n"
	if im, err := parse(stage + "ENV A=1 B=2\n"); err != nil || len(im.config.Env) != 2 {
		t.Fatalf("%+v, %v", im, err)
	}
	for _, line := range []string{
		"RUN make", "COPY --chmod=1 a /b", "COPY a /b/", "COPY a b /c", "COPY --chown=root a /b", "HEALTHCHECK NONE",
		"HEALTHCHECK --retries=3 CMD []", "CMD serve", "FROM debian",
	} {
		if im, err := parse(stage + line + "\n"); err == nil {
			t.Errorf("%s is accepted: %+v", line, im)
		}
	}
}

// TestGoVersion: the first stage has the Go of go.mod. No test pulls that image.
func TestGoVersion(t *testing.T) {
	version := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(read(t, "../../go.mod"))[1]
	if want := fmt.Appendf(nil, "\nFROM golang:%s ", version); !bytes.Contains(read(t, "../Dockerfile"), want) {
		t.Errorf("the Dockerfile has no line%s", want)
	}
}

// TestNameWithoutTag: such a name gets the tag latest, as in docker build.
func TestNameWithoutTag(t *testing.T) {
	var text bytes.Buffer
	if err := (&image{name: "localhost:5000/kingbus", created: time.Unix(1e9, 0)}).write(&text); err != nil {
		t.Fatal(err)
	}
	if got := untar(t, &text)["manifest.json"]; !bytes.Contains(got, []byte(`["localhost:5000/kingbus:latest"]`)) {
		t.Errorf("manifest.json is %s", got)
	}
}

// TestReproducible: the archive depends neither on the umask, nor on the times of the files or of the build.
func TestReproducible(t *testing.T) {
	write := func(umask int) []byte {
		defer syscall.Umask(syscall.Umask(umask))
		im := &image{name: "kingbus:test", created: time.Unix(1e9, 0), source: t.TempDir()}
		im.copies = []fileCopy{{from: "/src/kingbus", to: "/bin/kingbus"}}
		if err := os.WriteFile(filepath.Join(im.source, "kingbus"), []byte("program"), 0o755); err != nil {
			t.Fatal(err)
		}
		var text bytes.Buffer
		if err := im.write(&text); err != nil {
			t.Fatal(err)
		}
		return text.Bytes()
	}
	first := write(0o022)
	if !bytes.Equal(first, write(0o077)) {
		t.Error("two archives of the same files differ")
	}
	for in := tar.NewReader(bytes.NewReader(first)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil || h.ModTime.Unix() != 1e9 || h.Uname != "" {
			t.Fatalf("%+v, %v", h, err)
		}
	}
}
