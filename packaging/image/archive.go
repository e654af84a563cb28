package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// write writes an OCI image layout as a tar file. It adds manifest.json, which docker load reads if its version is
// older than 25.
func (im *image) write(out io.Writer) error {
	built, err := im.build()
	if err != nil {
		return err
	}
	manifest, err := built.Manifest()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "image-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	name, annotations := im.names()
	index := mutate.AppendManifests(empty.Index,
		mutate.IndexAddendum{Add: built, Descriptor: v1.Descriptor{Annotations: annotations}})
	files, err := layout.Write(dir, index)
	if err != nil {
		return err
	}
	docker, err := json.Marshal(tarball.Manifest{{
		Config: blobPath(manifest.Config), RepoTags: []string{name}, Layers: []string{blobPath(manifest.Layers[0])},
	}})
	if err != nil {
		return err
	}
	if err := files.WriteFile("manifest.json", docker, 0o644); err != nil {
		return err
	}
	return im.pack(out, os.DirFS(dir))
}

func blobPath(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }

// build returns the image with its layer and its configuration.
func (im *image) build() (v1.Image, error) {
	root, err := im.layer()
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(root)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer),
		tarball.WithCompressionLevel(gzip.DefaultCompression), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: im.created}
	built := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	built, err = mutate.ConfigFile(built, &v1.ConfigFile{
		Created: created, Architecture: im.arch, OS: "linux", Config: im.config, RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	built, err = mutate.Append(built, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
	if err != nil {
		return nil, err
	}
	return mutate.Annotations(built, map[string]string{"org.opencontainers.image.version": im.version}).(v1.Image), nil
}

// names returns the name of the image for Docker, and the annotations that name it for other programs.
func (im *image) names() (name string, annotations map[string]string) {
	name = im.name
	_, tag, tagged := strings.Cut(path.Base(name), ":")
	if !tagged { // docker load refuses a name without a tag
		name, tag = name+":latest", "latest"
	}
	full := name
	if !strings.Contains(full, "/") {
		full = "docker.io/library/" + full // the name that Docker and containerd give it
	}
	return name, map[string]string{"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": full}
}

// pack writes files as a tar file. Unlike tar.Writer.AddFS, it records neither their owners nor their times.
func (im *image) pack(out io.Writer, files fs.FS) error {
	w := tar.NewWriter(out)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name, Size: int64(len(content)), Mode: 0o644, ModTime: im.created}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		_, err = w.Write(content)
		return err
	})
	if err != nil {
		return err
	}
	return w.Close()
}

// layer returns the root of the image as a tar file.
func (im *image) layer() ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	made := map[string]bool{".": true}
	folder := func(name string, uid, gid int) error {
		made[name] = true
		return w.WriteHeader(&tar.Header{
			Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755, Uid: uid, Gid: gid, ModTime: im.created,
		})
	}
	var parents func(name string) error
	parents = func(name string) error {
		if made[name] {
			return nil
		}
		if err := parents(path.Dir(name)); err != nil {
			return err
		}
		return folder(name, 0, 0)
	}
	for _, c := range im.copies {
		from, to := c.from, strings.TrimPrefix(c.to, "/")
		if rest, ok := strings.CutPrefix(from, "/src/"); ok {
			from = filepath.Join(im.source, rest)
		}
		if err := parents(path.Dir(to)); err != nil {
			return nil, err
		}
		info, err := os.Stat(from)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			if found, err := os.ReadDir(from); err != nil {
				return nil, err
			} else if len(found) > 0 {
				return nil, fmt.Errorf("%s must be an empty directory, and has %s", from, found[0].Name())
			}
			if err := folder(to, c.uid, c.gid); err != nil {
				return nil, err
			}
			continue
		}
		content, err := os.ReadFile(from)
		if err != nil {
			return nil, err
		}
		mode := int64(0o644) // whatever the umask of the build was
		if info.Mode()&0o100 != 0 {
			mode = 0o755
		}
		if err := w.WriteHeader(&tar.Header{
			Name: to, Size: int64(len(content)), Mode: mode, Uid: c.uid, Gid: c.gid, ModTime: im.created,
		}); err != nil {
			return nil, err
		}
		if _, err := w.Write(content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
