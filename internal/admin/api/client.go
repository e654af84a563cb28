package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/storage/catalogue"
)

// Config configures a Client. Only URL is required.
type Config struct {
	URL   string // http or https, host and port
	Token string
	Proof string // see ProofHeader
	TLS   *tls.Config
	// Transport replaces the default one, which uses the field TLS, and a new connection for each request.
	Transport http.RoundTripper
	// Patience is how long a node may take to begin a response. The default is 15 s. A Read may take twice
	// as long in all.
	Patience time.Duration
	// AwaitsKey means that the node listens only after its data-key-command has worked.
	AwaitsKey bool
}

// Client sends operations to one node. It is safe for concurrent use.
type Client struct {
	cfg         Config
	http        *http.Client
	certificate atomic.Pointer[x509.Certificate]
}

const (
	connectTime = 5 * time.Second
	// maxFailure limits the body of an error, in bytes.
	maxFailure = 64 << 10
)

// NewClient returns a client. It connects at the first request.
func NewClient(cfg Config) *Client {
	cfg.Patience = cmp.Or(cfg.Patience, 15*time.Second)
	if cfg.Transport == nil {
		cfg.Transport = &http.Transport{
			Proxy:               nil, // nodes are never behind a proxy
			DialContext:         lookup.Before((&net.Dialer{Timeout: connectTime}).DialContext),
			TLSClientConfig:     cfg.TLS,
			TLSHandshakeTimeout: connectTime,
			DisableKeepAlives:   true,
		}
	}
	return &Client{cfg: cfg, http: &http.Client{
		Transport: cfg.Transport,
		// Nodes never redirect, and a redirect could send the token to another server, without TLS.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// URL returns the address of the node.
func (c *Client) URL() string { return c.cfg.URL }

// Certificate returns the server's certificate in the last response, or nil without TLS.
func (c *Client) Certificate() *x509.Certificate { return c.certificate.Load() }

// Authorize adds the token to a request, in its Authorization header.
func Authorize(r *http.Request, token string) {
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
}

// call is an operation with its arguments.
type call struct {
	Operation
	args  []string // for the parameters in the path
	query url.Values
	body  any
}

// target returns the path and the query of the URL.
func (k call) target() (string, error) {
	path, args := strings.TrimSuffix(k.Path, "{$}"), k.args
	if strings.Count(path, "{") != len(args) {
		return "", fmt.Errorf("this is a bug in kingbus: %s has got %d arguments", k.Path, len(args))
	}
	parts := strings.Split(path, "/")
	for i, part := range parts {
		if strings.HasPrefix(part, "{") {
			parts[i], args = url.PathEscape(args[0]), args[1:]
		}
	}
	return strings.TrimSuffix(strings.Join(parts, "/")+"?"+k.query.Encode(), "?"), nil
}

func (c *Client) newRequest(ctx context.Context, k call) (*http.Request, error) {
	target, err := k.target()
	var body []byte
	if err == nil && k.Request != nil {
		body, err = json.Marshal(k.body)
	}
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, k.Method, c.cfg.URL+target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	Authorize(req, c.cfg.Token)
	if c.cfg.Proof != "" {
		req.Header.Set(ProofHeader, c.cfg.Proof)
	}
	if k.Method != http.MethodGet {
		req.Header.Set("Content-Type", MediaJSON) // the API requires it, with or without a body
	}
	if k.SearchesArchive {
		req.Header.Set(ProgressHeader, "1")
	}
	return req, nil
}

// do sends a request, and calls read with a response that has status 200 or 204.
func (c *Client) do(ctx context.Context, k call, read func(*http.Response) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	req, err := c.newRequest(ctx, k)
	if err != nil {
		return err
	}
	resp, err := c.await(req, c.cfg.Patience+k.Lasts, cancel)
	if err != nil {
		return c.explain(err)
	}
	defer func() { _ = resp.Body.Close() }() // the rest of the body is not needed
	if resp.TLS != nil {
		c.certificate.Store(resp.TLS.PeerCertificates[0])
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusNoContent {
		return read(resp)
	}
	b, _ := io.ReadAll(io.LimitReader(resp.Body, maxFailure))
	var failure Failure
	if json.Unmarshal(b, &failure) == nil && failure.Error != "" {
		return &Error{failure, resp.StatusCode}
	}
	return fmt.Errorf("the node at %s answers %s: %.200s", c.cfg.URL, resp.Status, strings.TrimSpace(string(b)))
}

// await returns the beginning of a response. The time counts from the end of the request, and again from each
// report of progress.
func (c *Client) await(req *http.Request, limit time.Duration, cancel context.CancelCauseFunc) (*http.Response, error) {
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("no response for %s", limit)) })
	var mu sync.Mutex // the transport may still report after Do has returned
	ended := false
	alive := func(p *catalogue.Progress) {
		mu.Lock()
		defer mu.Unlock()
		if ended {
			return
		}
		timer.Reset(limit)
		if p != nil {
			catalogue.Report(req.Context(), *p)
		}
	}
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		ended = true
		timer.Stop()
	}()
	return c.http.Do(req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) { alive(nil) },
		Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
			if p, err := ParseProgress(header.Get(ProgressHeader)); err == nil && req.Header.Get(ProgressHeader) != "" {
				alive(&p)
			}
			return nil
		},
	})))
}

// explain words an error of the transport.
func (c *Client) explain(err error) error {
	if errors.Is(err, syscall.ECONNREFUSED) && c.cfg.AwaitsKey {
		return fmt.Errorf("%w at %s. If it runs, it may be waiting for the key from its data-key-command: its log "+
			"says why. Otherwise, start it", ErrNoNode, c.cfg.URL)
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("%w at %s: start it with `systemctl start kingbus` or `kingbus serve`, "+
			"or give the address of its HTTP API with --admin or --admin-listen", ErrNoNode, c.cfg.URL)
	}
	if unknown := (*tls.CertificateVerificationError)(nil); errors.As(err, &unknown) {
		return fmt.Errorf("the certificate of %s is not trusted: %w; give its CA certificate with --admin-tls-ca",
			c.cfg.URL, unknown.Err)
	}
	return fmt.Errorf("request to the node at %s: %w", c.cfg.URL, errors.Unwrap(err))
}
