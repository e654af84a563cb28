package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// The archive is an OCI image layout in a tar file. docker load reads manifest.json instead, if its
// version is older than 25.
//
//	oci-layout             the version of the layout
//	index.json             the manifest, and the name of the image
//	manifest.json          the same for Docker
//	blobs/sha256/DIGEST    the manifest, the configuration, and the layer

const (
	typeManifest = "application/vnd.oci.image.manifest.v1+json"
	typeConfig   = "application/vnd.oci.image.config.v1+json"
	typeLayer    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// descriptor refers to a blob.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type rootfs struct {
	Type    string   `json:"type"`
	DiffIDs []string `json:"diff_ids"`
}

type imageConfig struct {
	Created      string `json:"created"`
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
	Config       config `json:"config"`
	RootFS       rootfs `json:"rootfs"`
}

type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Config        descriptor   `json:"config"`
	Layers        []descriptor `json:"layers"`

	Annotations map[string]string `json:"annotations,omitempty"`
}

type index struct {
	SchemaVersion int          `json:"schemaVersion"`
	Manifests     []descriptor `json:"manifests"`
}

type dockerManifest struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// write writes the archive.
func (im *image) write(out io.Writer) error {
	layer, err := im.layer()
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err = z.Write(layer)
	if err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	w := &archive{im: im, out: tar.NewWriter(out)}
	layers := []descriptor{w.blob(typeLayer, packed.Bytes())}
	conf := w.json(typeConfig, imageConfig{
		Created: im.created.Format("2006-01-02T15:04:05Z"), Architecture: im.arch, OS: "linux", Config: im.config,
		RootFS: rootfs{"layers", []string{digest(layer)}},
	})
	m := w.json(typeManifest, manifest{2, typeManifest, conf, layers,
		map[string]string{"org.opencontainers.image.version": im.version}})
	name := im.name
	_, tag, tagged := strings.Cut(path.Base(name), ":")
	if !tagged { // docker load refuses a name without a tag
		name, tag = name+":latest", "latest"
	}
	full := name
	if !strings.Contains(full, "/") {
		full = "docker.io/library/" + full // the name that Docker and containerd give it
	}
	m.Annotations = map[string]string{"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": full}
	w.file("index.json", marshal(index{2, []descriptor{m}}))
	docker := dockerManifest{blobPath(conf), []string{name}, []string{blobPath(layers[0])}}
	w.file("manifest.json", marshal([]dockerManifest{docker}))
	w.file("oci-layout", []byte(`{"imageLayoutVersion":"1.0.0"}`))
	if w.err != nil {
		return w.err
	}
	return w.out.Close()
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

// archive writes the files of the archive. It keeps the first error.
type archive struct {
	im  *image
	out *tar.Writer
	err error
}

func (w *archive) file(name string, content []byte) {
	if w.err == nil {
		h := tar.Header{Name: name, Size: int64(len(content)), Mode: 0o644, ModTime: w.im.created}
		w.err = w.out.WriteHeader(&h)
	}
	if w.err == nil {
		_, w.err = w.out.Write(content)
	}
}

func (w *archive) blob(mediaType string, content []byte) descriptor {
	d := descriptor{MediaType: mediaType, Digest: digest(content), Size: int64(len(content))}
	w.file(blobPath(d), content)
	return d
}

func (w *archive) json(mediaType string, v any) descriptor { return w.blob(mediaType, marshal(v)) }

func blobPath(d descriptor) string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

func digest(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

func marshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // these types can always be encoded
	}
	return b
}
