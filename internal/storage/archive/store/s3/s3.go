// Package s3 implements store.Store for a bucket of an S3-compatible store.
//
// It is the only package of the product that imports the AWS SDK, which is slow to compile and to
// link. So only the code that opens the archive of a node imports it.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	"golang.org/x/sync/errgroup"

	"kingbus/internal/storage/archive/store"
)

// bucket is a bucket of an S3-compatible store, with a prefix.
type bucket struct {
	client  *s3.Client
	logins  *aws.CredentialsCache
	name    string
	prefix  string // "" or with a slash at the end
	address string
	region  string
	flaw    string // see loginFlaw
	// plain is set when the store has refused conditional writes.
	plain atomic.Bool
	// versioned is set while the store gives new objects a version.
	versioned atomic.Bool
	retry     retry
	// idle is how long a connection may be without progress.
	idle time.Duration
	// turns has a value for each part that is on its way.
	turns chan struct{}
}

const (
	// partSize is the size in bytes of the parts of a long object. Some stores want them to be equal.
	partSize = 8 << 20
	// partsAtOnce parts of all objects together are on their way to the store.
	partsAtOnce = 3
	// maxParts is S3's limit.
	maxParts = 10000
)

// Open returns the bucket at an s3:// URL. It does not connect. Pass it to store.Open.
func Open(ctx context.Context, u *url.URL) (store.Store, error) {
	b := &bucket{name: u.Host, prefix: strings.Trim(u.Path, "/"), retry: patient, idle: time.Minute,
		turns: make(chan struct{}, partsAtOnce)}
	shown := store.Redacted(u.String())
	if u.User != nil {
		return nil, errors.New("the archive's address must not have a login: set AWS_ACCESS_KEY_ID and " +
			"AWS_SECRET_ACCESS_KEY, or use a profile, a role or another way to log in to AWS")
	}
	if b.name == "" || u.Fragment != "" || strings.Contains(b.name, ":") {
		return nil, fmt.Errorf("the archive's address is %q; a bucket needs the form "+
			"s3://BUCKET/PREFIX?endpoint=URL&region=NAME", shown)
	}
	if b.prefix != "" {
		if err := store.CheckName(b.prefix); err != nil {
			return nil, fmt.Errorf("the archive's address is %q: %w", shown, err)
		}
		b.prefix += "/"
	}
	options, err := parseOptions(u)
	if err != nil {
		return nil, fmt.Errorf("the archive's address is %q: %w", shown, err)
	}
	b.address = (&url.URL{Scheme: "s3", Host: b.name, Path: "/" + strings.TrimSuffix(b.prefix, "/")}).String()
	if options.endpoint != "" { // a bucket there is another one than that of the same name elsewhere
		b.address += "?endpoint=" + options.endpoint
	}
	load := []func(*config.LoadOptions) error{
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTransportOptions(b.impatient)),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the other modes replace the dialer of impatient
		// Many stores do not know the checksums that the SDK adds by default. A signed request has the
		// SHA-256 of its body, which every store verifies.
		config.WithRequestChecksumCalculation(aws.RequestChecksumCalculationWhenRequired),
		config.WithResponseChecksumValidation(aws.ResponseChecksumValidationWhenRequired),
	}
	if options.region != "" {
		load = append(load, config.WithRegion(options.region))
	}
	b.flaw = loginFlaw(os.Getenv)
	cfg, err := config.LoadDefaultConfig(ctx, load...)
	if err != nil {
		return nil, fmt.Errorf("read the settings of AWS%s: %w", b.flaw, err)
	}
	if options.endpoint != "" {
		cfg.BaseEndpoint = &options.endpoint
	}
	if cfg.Region == "" {
		if cfg.BaseEndpoint == nil {
			return nil, fmt.Errorf(
				"the archive's address is %q: name the region of the bucket, as in ?region=eu-central-1%s",
				shown, b.flaw,
			)
		}
		cfg.Region = "us-east-1" // what most other stores accept
	}
	b.region = cfg.Region
	b.logins, _ = cfg.Credentials.(*aws.CredentialsCache)
	b.client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.Logger = logging.Nop{}     // the SDK would print warnings about requests that it then repeats
		o.Retryer = aws.NopRetryer{} // retry does that
		o.UsePathStyle = options.pathStyle
		o.APIOptions = append(o.APIOptions, unsignedEncoding)
	})
	return b, nil
}

// unsignedEncoding makes the SDK set the header Accept-Encoding after it has signed a request.
// Google Cloud Storage changes that header before it checks the signature.
func unsignedEncoding(stack *middleware.Stack) error {
	set, there := stack.Finalize.Get("DisableAcceptEncodingGzip")
	if !there {
		return nil
	}
	if _, err := stack.Finalize.Remove(set.ID()); err != nil {
		return err
	}
	return stack.Finalize.Add(set, middleware.After)
}

type bucketOptions struct {
	endpoint, region string
	pathStyle        bool
}

func parseOptions(u *url.URL) (o bucketOptions, err error) {
	values, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return o, err
	}
	o.endpoint, o.region = values.Get("endpoint"), values.Get("region")
	if o.endpoint != "" {
		e, err := url.Parse(o.endpoint)
		if err != nil || e.Host == "" || e.Scheme != "http" && e.Scheme != "https" || e.User != nil {
			return o, errors.New("endpoint needs the form https://HOST:PORT")
		}
		o.pathStyle = true // few other stores have a host name for each bucket
	}
	if text := values.Get("path-style"); text != "" {
		if o.pathStyle, err = strconv.ParseBool(text); err != nil {
			return o, errors.New("path-style must be true or false")
		}
	}
	for key, list := range values {
		if key != "endpoint" && key != "region" && key != "path-style" {
			return o, fmt.Errorf("unknown option %q; there are endpoint, region and path-style", key)
		}
		if len(list) > 1 {
			return o, fmt.Errorf("option %s is there twice", key)
		}
	}
	return o, nil
}

func (b *bucket) String() string { return b.address }

// Keeps is for store.Keeps.
func (b *bucket) Keeps() bool { return b.versioned.Load() }

// Widen is for store.Widen.
func (b *bucket) Widen() { b.turns = make(chan struct{}, 2*partsAtOnce) }

func (b *bucket) key(name string) *string { return aws.String(b.prefix + name) }

func (b *bucket) Put(ctx context.Context, name string, body io.Reader) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	part, last, err := readPart(body, make([]byte, 64<<10))
	if err == nil && !last {
		part = append(newPart()[:0], part...)
		var more []byte
		more, last, err = readPart(body, part[len(part):cap(part)])
		part = part[:len(part)+len(more)]
	}
	switch {
	case err != nil:
		return err
	case last:
		if err = b.putWhole(ctx, name, part); err == nil && cap(part) == partSize { // as in sendOne
			usedParts.Put((*[partSize]byte)(part[:partSize]))
		}
	default:
		err = b.putParts(ctx, name, part, body)
	}
	return b.explain("write "+name, err)
}

// readPart fills buf, or returns the last bytes of body.
func readPart(body io.Reader, buf []byte) (part []byte, last bool, err error) {
	n := 0
	for n < len(buf) {
		more, err := body.Read(buf[n:])
		n += more
		if err == io.EOF { // any other error, even a wrapped EOF, means that bytes are missing
			return buf[:n], true, nil
		}
		if err != nil {
			return nil, false, err
		}
	}
	return buf, false, nil
}

// ifNone returns the header If-None-Match. For a store that does not have it, it looks for the object.
func (b *bucket) ifNone(ctx context.Context, name string) (*string, error) {
	if !b.plain.Load() {
		return aws.String("*"), nil
	}
	_, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: b.key(name)})
	if statusOf(err) == http.StatusNotFound {
		return nil, nil
	}
	if err == nil {
		err = store.ErrExists
	}
	return nil, err
}

// putWhole stores an object with one request.
func (b *bucket) putWhole(ctx context.Context, name string, data []byte) error {
	sum := md5.Sum(data)
	want := receipt{int64(len(data)), hex.EncodeToString(sum[:]), int64(max(len(data), 1))}
	var earlier attempts
	return b.retry.do(ctx, func(ctx context.Context) error {
		none, err := b.ifNone(ctx, name)
		if err == nil {
			_, err = b.client.PutObject(ctx, &s3.PutObjectInput{
				Bucket: &b.name, Key: b.key(name), Body: bytes.NewReader(data), IfNoneMatch: none,
				ContentMD5: contentMD5(sum),
			})
		}
		return b.confirm(ctx, name, want, &earlier, err)
	}, b.renew)
}

// contentMD5 returns the header Content-MD5. Buckets with object lock want it.
func contentMD5(sum [md5.Size]byte) *string {
	return aws.String(base64.StdEncoding.EncodeToString(sum[:]))
}

// attempts says what is known of earlier requests that would complete an object.
type attempts struct {
	failed    bool // the answer was an error, although the store may have the object
	confirmed bool // the answer was a success
}

// confirm handles the answer to the request that completes an object.
func (b *bucket) confirm(ctx context.Context, name string, want receipt, earlier *attempts, err error) error {
	switch {
	case err == nil:
		earlier.confirmed = true
		return b.verify(ctx, name, want)
	case errors.Is(err, store.ErrExists) || statusOf(err) == http.StatusPreconditionFailed:
		if earlier.confirmed || earlier.failed {
			if err := b.verify(ctx, name, want); err == nil || earlier.confirmed {
				return err
			}
		}
		return fmt.Errorf("%s: %w", name, store.ErrExists)
	case !b.plain.Load() && unsupported(err):
		b.plain.Store(true)
		return errAgain
	}
	earlier.failed = true
	return err
}

// putParts stores a long object, whose first part was read.
func (b *bucket) putParts(ctx context.Context, name string, part []byte, body io.Reader) (err error) {
	var upload *s3.CreateMultipartUploadOutput
	if err := b.retry.do(ctx, func(ctx context.Context) (err error) {
		upload, err = b.client.CreateMultipartUpload(
			ctx,
			&s3.CreateMultipartUploadInput{Bucket: &b.name, Key: b.key(name)},
		)
		return err
	}, b.renew); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			b.abort(context.WithoutCancel(ctx), *b.key(name), upload.UploadId)
		}
	}()
	p := &parts{bucket: b, name: name, upload: upload.UploadId}
	want, err := p.send(ctx, part, body)
	if err != nil {
		return err
	}
	var earlier attempts
	return b.retry.do(ctx, func(ctx context.Context) error {
		none, err := b.ifNone(ctx, name)
		if err == nil {
			_, err = b.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
				Bucket: &b.name, Key: b.key(name), UploadId: upload.UploadId, IfNoneMatch: none,
				MultipartUpload: &types.CompletedMultipartUpload{Parts: p.done},
			})
		}
		if earlier != (attempts{}) && codeOf(err) == "NoSuchUpload" { // completed by the last request
			err = nil
		}
		return b.confirm(ctx, name, want, &earlier, err)
	}, b.renew)
}

func (b *bucket) abort(ctx context.Context, key string, upload *string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	// If this fails, Clean aborts the upload later.
	_, _ = b.client.AbortMultipartUpload(
		ctx,
		&s3.AbortMultipartUploadInput{Bucket: &b.name, Key: &key, UploadId: upload},
	)
}

// parts sends the parts of one object.
type parts struct {
	*bucket
	name   string
	upload *string
	done   []types.CompletedPart
	sums   [][md5.Size]byte
}

func (p *parts) send(ctx context.Context, part []byte, body io.Reader) (receipt, error) {
	group, sending := errgroup.WithContext(ctx)
	size, last := int64(0), false
	var failed error
	// errgroup's goroutines write into the elements, so the slices must not move.
	p.done, p.sums = make([]types.CompletedPart, maxParts), make([][md5.Size]byte, maxParts)
	n := 0
	for ; len(part) > 0 && sending.Err() == nil; n++ {
		if n == maxParts {
			failed = fmt.Errorf(
				"%s has more than %d bytes, the limit of S3 with parts of %d bytes",
				p.name,
				size,
				partSize,
			)
			break
		}
		size += int64(len(part))
		i, data := n, part
		select {
		case p.turns <- struct{}{}:
		case <-sending.Done():
			continue // the loop ends
		}
		group.Go(func() error {
			defer func() { <-p.turns }()
			return p.sendOne(sending, i, data)
		})
		if last {
			break
		}
		if part, last, failed = readPart(body, newPart()); failed != nil {
			break
		}
	}
	err := group.Wait()
	if failed == nil {
		failed = err
	}
	if failed == nil {
		failed = ctx.Err()
	}
	count := int((size + partSize - 1) / partSize)
	p.done, p.sums = p.done[:count], p.sums[:count]
	all := md5.New()
	for _, sum := range p.sums {
		_, _ = all.Write(sum[:]) // never fails
	}
	return receipt{size, fmt.Sprintf("%x-%d", all.Sum(nil), count), partSize}, failed
}

func (p *parts) sendOne(ctx context.Context, i int, data []byte) error {
	number := aws.Int32(int32(i + 1))
	p.sums[i] = md5.Sum(data)
	err := p.retry.do(ctx, func(ctx context.Context) error {
		out, err := p.client.UploadPart(ctx, &s3.UploadPartInput{
			Bucket: &p.bucket.name, Key: p.key(p.name), UploadId: p.upload, PartNumber: number,
			Body: bytes.NewReader(data), ContentMD5: contentMD5(p.sums[i]),
		})
		if err == nil {
			p.done[i] = types.CompletedPart{ETag: out.ETag, PartNumber: number}
		}
		return err
	}, p.renew)
	if err == nil { // a request that failed may still read it
		usedParts.Put((*[partSize]byte)(data[:partSize]))
	}
	return err
}

// usedParts has buffers for parts, which are too large to leave them to the garbage collector.
var usedParts = sync.Pool{New: func() any { return new([partSize]byte) }}

func newPart() []byte { return usedParts.Get().(*[partSize]byte)[:] }

// receipt is how S3 identifies the contents of an object.
type receipt struct {
	size int64
	etag string // MD5, or that of the MD5s of all parts
	part int64  // size of the parts
}

// verify checks that the store has an object. The ETag of most stores shows its contents. Others, and
// buckets with keys of their own (SSE-KMS), have another ETag. Then the object is read back.
func (b *bucket) verify(ctx context.Context, name string, want receipt) error {
	head, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: b.key(name)})
	if statusOf(err) == http.StatusNotFound {
		return fmt.Errorf("%w: it has no %s", errLost, name)
	}
	if err != nil {
		return err
	}
	version := aws.ToString(head.VersionId)
	b.versioned.Store(version != "" && version != "null")
	if size := aws.ToInt64(head.ContentLength); size != want.size {
		return fmt.Errorf("%w: %s has %d bytes instead of %d", errLost, name, size, want.size)
	}
	if strings.Trim(aws.ToString(head.ETag), `"`) == want.etag {
		return nil
	}
	body, err := b.Get(ctx, name, 0, want.size)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // only read
	all, count := md5.New(), int64(0)
	for at := int64(0); at < want.size || count == 0; at += want.part {
		sum := md5.New()
		if _, err := io.CopyN(sum, body, min(want.part, want.size-at)); err != nil {
			return err
		}
		count++
		if want.size <= want.part && !strings.Contains(want.etag, "-") {
			all = sum
			break
		}
		_, _ = all.Write(sum.Sum(nil)) // never fails
	}
	if got, _, _ := strings.Cut(want.etag, "-"); hex.EncodeToString(all.Sum(nil)) != got {
		return fmt.Errorf("%w: the contents of %s differ", errLost, name)
	}
	return nil
}

// errLost says that the store has confirmed an object, and does not have it.
var errLost = errors.New("the store has confirmed an object that it does not have")

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := store.CheckName(name); err != nil {
		return nil, err
	}
	r := &download{ctx: ctx, bucket: b, name: name, at: offset, left: length}
	if length == 0 {
		return r, nil
	}
	return r, b.explain("read "+name, r.open())
}

func (b *bucket) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		in := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: b.key(prefix)}
		in.OptionalObjectAttributes = []types.OptionalObjectAttributes{types.OptionalObjectAttributesRestoreStatus}
		if after != "" {
			in.StartAfter = b.key(after)
		}
		for {
			var page *s3.ListObjectsV2Output
			err := b.retry.do(ctx, func(ctx context.Context) (err error) {
				page, err = b.client.ListObjectsV2(ctx, in)
				return err
			}, b.renew)
			if err != nil {
				yield(store.Object{}, b.explain("list "+prefix, err))
				return
			}
			for _, o := range page.Contents {
				name, ours := strings.CutPrefix(aws.ToString(o.Key), b.prefix)
				if !ours || name <= after || strings.HasSuffix(name, "/") { // consoles create "folders"
					continue
				}
				found := store.Object{Name: name, Size: aws.ToInt64(o.Size), Written: aws.ToTime(o.LastModified)}
				restored := o.RestoreStatus != nil && o.RestoreStatus.RestoreExpiryDate != nil
				found.Cold = !restored && (o.StorageClass == types.ObjectStorageClassGlacier ||
					o.StorageClass == types.ObjectStorageClassDeepArchive)
				if !yield(found, nil) {
					return
				}
			}
			if !aws.ToBool(page.IsTruncated) {
				return
			}
			next := aws.ToString(page.NextContinuationToken)
			if next == "" || next == aws.ToString(in.ContinuationToken) {
				yield(store.Object{}, fmt.Errorf("list %s: the store repeats itself", b))
				return
			}
			in.ContinuationToken = &next
		}
	}
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	return b.explain("remove "+name, b.retry.do(ctx, func(ctx context.Context) error {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: b.key(name)})
		if statusOf(err) == http.StatusNotFound && codeOf(err) != "NoSuchBucket" {
			return nil
		}
		return err
	}, b.renew))
}

func (b *bucket) Clean(ctx context.Context, age time.Duration) error {
	in := &s3.ListMultipartUploadsInput{Bucket: &b.name, Prefix: &b.prefix}
	for {
		var page *s3.ListMultipartUploadsOutput
		err := b.retry.do(ctx, func(ctx context.Context) (err error) {
			page, err = b.client.ListMultipartUploads(ctx, in)
			return err
		}, b.renew)
		// A rule of the bucket can remove them. Some stores say NoSuchUpload for an empty list.
		if unsupported(err) || codeOf(err) == "NoSuchUpload" || codeOf(err) == "NoSuchKey" {
			return nil
		}
		if err != nil {
			return b.explain("list interrupted uploads", err)
		}
		for _, u := range page.Uploads {
			if key := aws.ToString(
				u.Key,
			); strings.HasPrefix(key, b.prefix) &&
				time.Since(aws.ToTime(u.Initiated)) > age {
				b.abort(ctx, key, u.UploadId)
			}
		}
		if !aws.ToBool(page.IsTruncated) || ctx.Err() != nil ||
			aws.ToString(page.NextKeyMarker)+aws.ToString(page.NextUploadIdMarker) ==
				aws.ToString(in.KeyMarker)+aws.ToString(in.UploadIdMarker) {
			return ctx.Err()
		}
		in.KeyMarker, in.UploadIdMarker = page.NextKeyMarker, page.NextUploadIdMarker
	}
}
