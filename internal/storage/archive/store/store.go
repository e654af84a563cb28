// Package store keeps objects in an S3-compatible store or in a folder. An object has a name and
// bytes, and never changes. The implementation for S3 is in package s3.
package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"strings"
	"time"
)

// Store is one bucket with a prefix, or one folder. Its methods may be called concurrently. They try
// again after errors that may pass, for about a minute. The errors that remain say what to do.
type Store interface {
	// Put stores an object, and returns when the store has confirmed its checksum. If the object
	// exists, it stays, and the error is ErrExists. A store without conditional writes may replace it
	// if two writers come at the same time. So they must use different names. body may be of any
	// length. If reading it fails, nothing is stored.
	Put(ctx context.Context, name string, body io.Reader) error
	// Get returns the bytes of an object from an offset on. length -1 means up to its end. The error
	// for an object that is not there is ErrNotFound. If the object ends before offset or length, the
	// error is ErrShort, from Get or from reading.
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	// List returns the objects whose names begin with prefix and come after the name after, in the
	// order of the names.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, name string) error
	// Clean removes what uploads have left that were interrupted longer than age ago.
	Clean(ctx context.Context, age time.Duration) error
	// String returns the URL of the store. It differs from that of every other store.
	String() string
}

// Keeps reports whether a store keeps the objects that are removed, as a bucket with versions or
// object lock does. A bucket knows that after its first Put.
func Keeps(s Store) bool {
	k, ok := s.(interface{ Keeps() bool })
	return ok && k.Keeps()
}

// Widen lets a store use more connections and memory for uploads than a node may. Call it while no
// Put runs.
func Widen(s Store) {
	if w, ok := s.(interface{ Widen() }); ok {
		w.Widen()
	}
}

// Object is an object in a listing.
type Object struct {
	Name    string // without the prefix of the store
	Size    int64
	Written time.Time // by the clock of the store
	// Cold means that its storage class cannot be read at once. Get still works while a temporary copy exists.
	Cold bool
}

var (
	// ErrNotFound is returned for an object that does not exist.
	ErrNotFound = errors.New("the archive has no such object")
	// ErrExists is returned by Put if the object exists.
	ErrExists = errors.New("the archive has this object already")
	// ErrCold is returned by Get for an object in a storage class like Glacier.
	ErrCold = errors.New("the object is in a cold storage class that cannot be read at once: restore it first")
	// ErrShort is returned for an object that ends too early.
	ErrShort = errors.New("the object is shorter than expected")
)

// Open returns the store at a URL:
//
//	s3://BUCKET/PREFIX?endpoint=URL&region=NAME&path-style=true
//	file:///FOLDER
//
// It does not connect. openBucket is s3.Open: this package must not link the AWS SDK.
func Open(
	ctx context.Context, address string, openBucket func(context.Context, *url.URL) (Store, error),
) (Store, error) {
	u, err := url.Parse(address)
	if err != nil && strings.Contains(address, "@") { // err may quote a part of a password
		return nil, errors.New("the archive's address is no URL, and must not have a login")
	}
	if err != nil {
		return nil, fmt.Errorf("the archive's address is no URL: %w", errors.Unwrap(err))
	}
	switch u.Scheme {
	case "s3":
		return openBucket(ctx, u)
	case "file":
		return openFolder(u)
	}
	hint := ""
	switch {
	case u.Scheme == "http", u.Scheme == "https":
		hint = fmt.Sprintf(": for a bucket there, write s3://BUCKET/PREFIX?endpoint=%s://%s", u.Scheme, u.Host)
	case u.Scheme == "" && strings.HasPrefix(address, "/"):
		hint = ": for this directory, write file://" + address
	}
	return nil, fmt.Errorf("the archive's address is %q; it must begin with s3:// or file:///%s",
		Redacted(address), hint)
}

// Redacted returns an address for messages. People may have written a login or a key into it.
func Redacted(address string) string {
	address, query, asks := strings.Cut(address, "?")
	scheme, rest, _ := strings.Cut(address, "://")
	if at := strings.LastIndexByte(rest, '@'); at >= 0 && rest[0] != '/' { // a folder's name may have one
		address = scheme + "://" + rest[at+1:]
	}
	if !asks {
		return address
	}
	var options []string
	for option := range strings.SplitSeq(query, "&") {
		key, value, _ := strings.Cut(option, "=")
		known := key == "endpoint" || key == "region" || key == "path-style"
		if !known || strings.Contains(value, "@") || strings.Contains(value, "%40") {
			option = key + "=(hidden)"
		}
		options = append(options, option)
	}
	return address + "?" + strings.Join(options, "&")
}

// CheckName refuses names that could lead out of the store's prefix or folder, or that the folder
// uses for itself.
func CheckName(name string) error {
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] == '.' || strings.Contains(part, "\x00") {
			return fmt.Errorf("%q is no name of an object", name)
		}
	}
	return nil
}
