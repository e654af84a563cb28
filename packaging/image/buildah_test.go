//go:build buildah

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// TestBuildah builds the Dockerfile with buildah, compares the image with that of `make image`, and runs
// it. It needs root and buildah, but no engine and no registry: `make image-check`.
func TestBuildah(t *testing.T) {
	t.Chdir("../..")
	t.Setenv("MAKEFLAGS", "")
	t.Setenv("GOFLAGS", "-buildvcs=false") // as in the Dockerfile
	output(t, "make", "image")
	want := load(t, "bin/kingbus-image.tar")

	dir := t.TempDir()
	buildah := func(args ...string) string {
		own := []string{"--root", dir + "/store", "--runroot", dir + "/run", "--storage-driver", "vfs"}
		return output(t, "buildah", append(own, args...)...)
	}
	// Only Docker's format has a health check.
	args := []string{"build", "--isolation=chroot", "--pull-never", "--format=docker", "--identity-label=false"}
	args = append(args, builder(t, buildah)...)
	buildah(append(args, "--file=packaging/Dockerfile", "--tag=localhost/kingbus", ".")...)
	buildah("push", "localhost/kingbus", "docker-archive:"+dir+"/image.tar")
	got := load(t, dir+"/image.tar")

	if g, w := listing(t, got.layers), listing(t, want.layers); g != w {
		t.Errorf("buildah's image has the files\n%s\nand that of make image\n%s", g, w)
	}
	if g, w := settings(t, got.config), settings(t, want.config); !reflect.DeepEqual(g, w) {
		t.Errorf("buildah's image has the configuration\n%v\nand that of make image\n%v", g, w)
	}
	t.Logf("files:\n%s\nconfiguration: %v", listing(t, got.layers), settings(t, got.config))

	root := t.TempDir()
	for _, layer := range got.layers {
		extract(t, layer, root)
	}
	var conf v1.ConfigFile
	if err := json.Unmarshal(got.config, &conf); err != nil {
		t.Fatal(err)
	}
	runContainer(t, root, conf.Config)
}

// builder creates an image in place of the golang image of the first stage, and returns the options that
// select it. The image has the CA certificates of this machine. The programs, Go and its caches are mounted.
func builder(t *testing.T, buildah func(...string) string) []string {
	t.Helper()
	const certificates = "/etc/ssl/certs/ca-certificates.crt"
	goEnv := func(name string) string { return output(t, "go", "env", name) }
	container := buildah("from", "scratch")
	buildah("copy", container, certificates, certificates)
	buildah("copy", container, t.TempDir(), "/tmp")
	buildah("config", "--env=PATH=/goroot/bin:/usr/bin:/bin", "--env=GOPROXY=off", "--env=GOCACHE=/gocache",
		"--env=GOMODCACHE=/modules", container)
	buildah("commit", "--format=docker", container, "localhost/builder")
	options := []string{
		"--from=localhost/builder", "--volume=" + goEnv("GOROOT") + ":/goroot:ro",
		"--volume=" + goEnv("GOMODCACHE") + ":/modules:ro", "--volume=" + goEnv("GOCACHE") + ":/gocache",
	}
	// The version comes from git. The history of a worktree is outside of its folder.
	history := output(t, "git", "rev-parse", "--path-format=absolute", "--git-common-dir")
	for _, folder := range []string{"/usr", "/bin", "/lib", "/lib64", history} {
		if _, err := os.Stat(folder); err == nil {
			options = append(options, "--volume="+folder+":"+folder+":ro")
		}
	}
	return options
}

// output runs a command, and returns its standard output.
func output(t *testing.T, name string, args ...string) string {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &log)
	}
	return strings.TrimSpace(string(out))
}

// loaded is what docker load reads from an archive.
type loaded struct {
	config []byte
	layers [][]byte // not compressed
}

func load(t *testing.T, archive string) loaded {
	t.Helper()
	files := untar(t, bytes.NewReader(read(t, archive)))
	var images tarball.Manifest
	if err := json.Unmarshal(files["manifest.json"], &images); err != nil || len(images) != 1 {
		t.Fatalf("manifest.json of %s: %v: %s", archive, err, files["manifest.json"])
	}
	im := loaded{config: files[images[0].Config]}
	for _, name := range images[0].Layers {
		layer := files[name]
		if z, err := gzip.NewReader(bytes.NewReader(layer)); err == nil {
			if layer, err = io.ReadAll(z); err != nil {
				t.Fatal(err)
			}
		}
		im.layers = append(im.layers, layer)
	}
	return im
}

// listing returns a line for each file and folder of the layers: name, mode, owner and content.
func listing(t *testing.T, layers [][]byte) string {
	t.Helper()
	var lines []string
	for _, layer := range layers {
		for in := tar.NewReader(bytes.NewReader(layer)); ; {
			h, err := in.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			content, readErr := io.ReadAll(in)
			if err := errors.Join(err, readErr); err != nil {
				t.Fatal(err)
			}
			name, mode := filepath.Clean(h.Name), h.FileInfo().Mode()
			lines = append(lines, fmt.Sprintf("%s %v %d:%d %s", name, mode, h.Uid, h.Gid, digest(content)))
		}
	}
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

// settings returns all fields of an image that matter to a container, except empty ones.
func settings(t *testing.T, text []byte) map[string]any {
	t.Helper()
	var im struct {
		Architecture, OS string
		Config           map[string]any
	}
	if err := json.Unmarshal(text, &im); err != nil {
		t.Fatal(err)
	}
	found := map[string]any{"Platform": im.OS + "/" + im.Architecture}
	for name, value := range im.Config {
		if !slices.Contains([]string{"", "false", "<nil>", "map[]", "[]"}, fmt.Sprint(value)) {
			found[name] = value
		}
	}
	delete(found, "Hostname") // that of the build; each container gets its own
	return found
}
