package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"

	"kingbus/internal/base/lookup"
	"kingbus/internal/storage/archive/store"
)

// retry says how often a request is tried, and the pause after the first try. It doubles each time.
type retry struct {
	tries int
	pause time.Duration
	// patience allows more tries. answered is then set by the first success.
	patience *store.Patience
	answered *atomic.Bool
}

// longestPause limits the pause between two tries.
const longestPause = 16 * time.Second

// Outlast is for store.Outlast.
func (b *bucket) Outlast(p *store.Patience) { b.retry.patience, b.retry.answered = p, new(atomic.Bool) }

// patient tries for half a minute. A node tries again later, and a command adds a store.Patience.
var patient = retry{tries: 8, pause: 250 * time.Millisecond}

// errAgain asks for another try at once.
var errAgain = errors.New("try again")

// do calls try until it succeeds, has a lasting error, or has failed too often. renew is called before
// another try if the credentials have expired.
func (r retry) do(ctx context.Context, try func(context.Context) error, renew func()) error {
	pause, began := r.pause, time.Now()
	for tries := 1; ; tries++ {
		err := try(ctx)
		if errors.Is(err, errAgain) {
			err = try(ctx)
		}
		if err == nil && r.patience != nil {
			r.answered.Store(true)
			if tries > 1 {
				r.patience.Recovered()
			}
		}
		if err == nil || ctx.Err() != nil || !temporary(err) || !r.waits(began, err) && tries >= r.tries {
			return err
		}
		if expired(err) {
			renew()
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(pause/2 + rand.N(pause)):
		}
		pause = min(2*pause, longestPause)
	}
}

// waits reports whether a request gets more than the usual tries. A mistake in the settings does not.
func (r retry) waits(since time.Time, err error) bool {
	if r.patience == nil {
		return false
	}
	var host *net.DNSError
	mistake := errors.As(err, &host) && host.IsNotFound || errors.As(err, new(*tls.CertificateVerificationError)) ||
		lacksLogin(err)
	return (r.answered.Load() || !mistake) && r.patience.Waits(since, err)
}

func lacksLogin(err error) bool {
	return strings.Contains(err.Error(), "get credentials") || strings.Contains(err.Error(), "get identity")
}

// renew makes the next request ask for new credentials.
func (b *bucket) renew() {
	if b.logins != nil {
		b.logins.Invalidate()
	}
}

// codeOf returns the code in an answer of the store, or "".
func codeOf(err error) string {
	var api smithy.APIError
	if errors.As(err, &api) {
		return api.ErrorCode()
	}
	return ""
}

// statusOf returns the HTTP status of an error, or 0.
func statusOf(err error) int {
	var answer *awshttp.ResponseError
	if errors.As(err, &answer) {
		return answer.HTTPStatusCode()
	}
	return 0
}

func expired(err error) bool {
	switch codeOf(err) {
	case "ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", "InvalidToken":
		return true
	}
	return false
}

// temporary reports whether the same request may succeed later.
func temporary(err error) bool {
	switch codeOf(err) {
	case "RequestTimeout", "SlowDown", "InternalError", "OperationAborted", "ConditionalRequestConflict", "BadDigest",
		"XAmzContentSHA256Mismatch", "IncompleteBody", "Throttling", "ThrottlingException", "RequestLimitExceeded":
		return true
	}
	if expired(err) || errors.Is(err, errLost) {
		return true
	}
	switch status := statusOf(err); status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	case 0:
		var network net.Error
		var send interface{ ConnectionError() bool } // smithy's RequestSendError
		return errors.As(err, &network) || errors.As(err, &send)
	default: // a response with the status 200 has broken off, or is malformed
		return status >= 500 || status/100 == 2
	}
}

// unsupported reports whether the store does not know conditional writes.
func unsupported(err error) bool {
	return statusOf(err) == http.StatusNotImplemented || codeOf(err) == "NotImplemented" ||
		statusOf(err) == http.StatusBadRequest && strings.Contains(strings.ToLower(err.Error()), "if-none-match")
}

// explain adds to an error of the store what to do about it.
func (b *bucket) explain(what string, err error) error {
	if err == nil || errors.Is(err, store.ErrExists) || errors.Is(err, context.Canceled) ||
		errors.Is(err, store.ErrShort) {
		return err
	}
	code, status := codeOf(err), statusOf(err)
	hint := ""
	switch {
	case code == "NoSuchBucket":
		hint = "the bucket does not exist: create it, or correct its name"
	case code == "NoSuchKey", status == http.StatusNotFound:
		return fmt.Errorf("%s: %s: %w", b, what, store.ErrNotFound)
	case code == "InvalidObjectState":
		return fmt.Errorf("%s: %s: %w", b, what, store.ErrCold)
	case strings.HasPrefix(code, "KMS."), status == http.StatusForbidden && strings.Contains(err.Error(), "kms:"):
		hint = "the bucket encrypts with a key of KMS: check that the key is enabled, and allow " +
			"kms:GenerateDataKey and kms:Decrypt for it"
	case code == "RequestTimeTooSkewed":
		hint = "this machine's clock differs from that of the store: synchronize it"
	case code == "InvalidAccessKeyId", code == "SignatureDoesNotMatch":
		hint = "the access key or its secret is wrong: correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
			"or the profile"
	case expired(err):
		hint = "the credentials have expired, and there are no new ones"
	case code == "PermanentRedirect",
		code == "AuthorizationHeaderMalformed",
		code == "IllegalLocationConstraintException",
		status == http.StatusMovedPermanently,
		status == http.StatusTemporaryRedirect:
		hint = fmt.Sprintf("the bucket is not in the region %s: name its own one, as in ?region=eu-central-1", b.region)
		if region := regionOf(err); region != "" {
			hint = fmt.Sprintf("the bucket is in the region %s, not %s: add ?region=%s", region, b.region, region)
		}
	case status == http.StatusInsufficientStorage, code == "QuotaExceeded", strings.Contains(code, "StorageFull"):
		hint = "the store is full: free space there, or shorten the archive's retention"
	case code == "AccessDenied", status == http.StatusForbidden:
		hint = "access denied: allow s3:ListBucket, s3:ListBucketMultipartUploads, s3:GetObject, s3:PutObject, " +
			"s3:DeleteObject and s3:AbortMultipartUpload for the bucket and its objects"
	case errors.Is(err, errLost):
		hint = "check the store"
	case lacksLogin(err):
		hint = "no login was found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a profile or a role"
	case status == 0:
		hint = "the store does not answer: check the endpoint and the network"
	}
	if hint != "" {
		return fmt.Errorf("%s: %s: %s%s: %w", b, what, hint, b.flaw, err)
	}
	return fmt.Errorf("%s: %s%s: %w", b, what, b.flaw, err)
}

func regionOf(err error) string {
	var answer *awshttp.ResponseError
	if errors.As(err, &answer) && answer.Response != nil {
		return answer.Response.Header.Get("x-amz-bucket-region")
	}
	return ""
}

// impatient ends requests without progress.
func (b *bucket) impatient(t *http.Transport) {
	dial := lookup.Before(t.DialContext)
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &idleConn{c, b.idle}, nil
	}
	t.MaxIdleConnsPerHost = 64
	// With HTTP/2, requests share a connection, and the progress of one would hide that another has
	// stalled.
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	if t.TLSClientConfig != nil { // the SDK has cloned a transport that offers HTTP/2
		t.TLSClientConfig.NextProtos = nil
	}
}

// idleConn fails after a read or write without progress.
type idleConn struct {
	net.Conn
	idle time.Duration
}

func (c *idleConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.idle)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c *idleConn) Write(p []byte) (int, error) {
	// The client always waits for an answer, also while it sends a long body.
	if err := c.SetDeadline(time.Now().Add(c.idle)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
