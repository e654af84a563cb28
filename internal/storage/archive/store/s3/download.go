package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"kingbus/internal/base/notify"
	"kingbus/internal/storage/archive/store"
)

// download reads a range of an object. If the connection fails, it requests the rest.
type download struct {
	ctx    context.Context
	bucket *bucket
	name   string
	at     int64 // of the next byte
	left   int64 // bytes that follow, or -1 for all up to the end
	body   io.ReadCloser
	failed int       // requests in a row without a byte
	since  time.Time // of the first of them
}

// open requests what is left.
func (d *download) open() error {
	return d.bucket.retry.do(d.ctx, func(ctx context.Context) error {
		in := &s3.GetObjectInput{Bucket: &d.bucket.name, Key: d.bucket.key(d.name)}
		switch {
		case d.left >= 0:
			in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", d.at, d.at+d.left-1))
		case d.at > 0:
			in.Range = aws.String(fmt.Sprintf("bytes=%d-", d.at))
		}
		out, err := d.bucket.client.GetObject(ctx, in)
		if statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
			return fmt.Errorf("%s: %w: it ends before %d", d.name, store.ErrShort, d.at)
		}
		if err != nil {
			return err
		}
		size := aws.ToInt64(out.ContentLength)
		switch {
		case out.ContentLength == nil || size < 0: // a proxy has removed it, so the body's end decides
		case d.left < 0:
			d.left = size
		case size < d.left:
			err = fmt.Errorf("%s: %w: it ends at %d", d.name, store.ErrShort, d.at+size)
		case size > d.left:
			err = errors.New("the store does not support ranges")
		}
		if d.at > 0 && out.ContentRange == nil {
			err = errors.New("the store does not support ranges")
		}
		if err != nil {
			return errors.Join(err, out.Body.Close())
		}
		d.body = out.Body
		return nil
	}, d.bucket.renew)
}

func (d *download) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for {
		if d.left == 0 {
			return 0, io.EOF
		}
		if d.body == nil {
			if err := d.open(); err != nil {
				return 0, d.bucket.explain("read "+d.name, err)
			}
		}
		if d.left > 0 {
			p = p[:min(int64(len(p)), d.left)]
		}
		n, err := d.body.Read(p)
		d.at += int64(n)
		switch {
		case d.left > 0:
			d.left -= int64(n)
		case err == io.EOF: //nolint:errorlint // only a complete body ends with exactly this error
			d.left = 0
		}
		if n > 0 {
			d.failed = 0
		}
		if err != nil && d.left != 0 { // request the rest
			_ = d.Close() // it has failed already
			if !d.again(err) {
				return n, d.bucket.explain("read "+d.name, errors.Join(d.ctx.Err(), err))
			}
		}
		if n > 0 {
			return n, nil
		}
	}
}

// again reports whether to request the rest after a response has ended early.
func (d *download) again(err error) bool {
	d.failed++
	if d.failed == 1 {
		d.since = time.Now()
	}
	r := d.bucket.retry
	if d.failed > r.tries {
		if !r.waits(d.since, err) {
			return false
		}
		notify.Pause(d.ctx, min(r.pause<<r.tries, longestPause))
	}
	return d.ctx.Err() == nil
}

func (d *download) Close() error {
	if d.body == nil {
		return nil
	}
	body := d.body
	d.body = nil
	return body.Close()
}
