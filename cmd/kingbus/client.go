package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/settings/config"
)

// client uses the HTTP API of a running node.
type client struct {
	base string // http or https, host and port
	// listen is the --admin-listen of a node on this machine that uses TLS, or "".
	listen string
	token  string
	http   *http.Client
	// local has the settings with which the client was made. It is nil unless askFlags has made it.
	local *config.Config
}

// newClient returns a client. trust is the TLS configuration for https.
func newClient(base, token string, trust *tls.Config) *client {
	return &client{base: base, token: token, http: &http.Client{
		Transport: &http.Transport{
			Proxy:                 nil, // nodes are never behind a proxy
			DialContext:           (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			TLSClientConfig:       trust,
			TLSHandshakeTimeout:   5 * time.Second,
			ResponseHeaderTimeout: 15 * time.Second,
			DisableKeepAlives:     true,
		},
		// Nodes never redirect, and a redirect could send the token to another server, without TLS.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// errNoNode is returned if nothing listens at the address of a client.
var errNoNode = errors.New("no kingbus node answers")

// answerError is an error from the node.
type answerError struct{ admin.Failure }

func (e *answerError) Error() string {
	text := printable(strings.ReplaceAll(e.Failure.Error, "\n", "; ")) // for errors that are joined with others
	reason, _ := reasonOf(e)
	if reason == unknownField {
		text += "; the node runs an older kingbus than this command: finish the upgrade, or leave out the new option"
	}
	if reason == unknownPath {
		text += "; the node may run an older kingbus than this command: finish the upgrade, and try again"
	}
	return text
}

// The reasons why a node refuses a request of a newer command.
const (
	unknownPath  = "unknown_path"
	unknownField = "unknown_field"
)

// reasonOf returns the reason of an error from the node, or "". field is set for unknownField. An older node
// says the reason only in its text, and no other function reads that.
func reasonOf(err error) (reason, field string) {
	var e *answerError
	if !errors.As(err, &e) {
		return "", ""
	}
	switch _, rest, found := strings.Cut(e.Failure.Error, `json: unknown field "`); {
	case e.Reason != "":
	case e.Code == admin.CodeBadRequest && found:
		field, _, _ = strings.Cut(rest, `"`)
		return unknownField, field
	case e.Code == admin.CodeNotFound && strings.HasPrefix(e.Failure.Error, "unknown path: "):
		return unknownPath, ""
	case strings.Contains(e.Failure.Error, "it is set up as a replica, but does not receive the binlog"):
		return admin.ReasonNotReceiving, ""
	}
	return e.Reason, ""
}

// lacksField reports whether err is from a node that is too old for a field of the request. Such a
// node has changed nothing.
func lacksField(err error, field string) bool {
	reason, name := reasonOf(err)
	return reason == unknownField && name == field
}

// answered reports whether err is an error from the node with one of the codes.
func answered(err error, codes ...admin.Code) bool {
	var e *answerError
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

// get sends a GET request. It returns an error for every status except 200 and 204.
func (c *client) get(ctx context.Context, path string) (*http.Response, error) {
	return c.do(ctx, http.MethodGet, path, nil)
}

// do sends a request. If body is not nil, it is sent as JSON. do returns an error for every status
// except 200 and 204.
func (c *client) do(ctx context.Context, method, path string, body any) (*http.Response, error) {
	var text io.Reader = http.NoBody
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		text = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, text)
	if err != nil {
		return nil, err
	}
	admin.Authorize(req, c.token)
	if method != http.MethodGet {
		req.Header.Set("Content-Type", "application/json") // the API requires it, with or without a body
	}
	resp, err := c.http.Do(req)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w at %s: start it with `kingbus serve`, "+
			"or give the address of its HTTP API with --admin or --admin-listen", errNoNode, c.base)
	}
	if unknown := (*tls.CertificateVerificationError)(nil); errors.As(err, &unknown) {
		return nil, fmt.Errorf(
			"the certificate of %s is not trusted: %w; give its CA certificate with --admin-tls-ca",
			c.base,
			unknown.Err,
		)
	}
	if err != nil {
		return nil, fmt.Errorf("request to the node at %s: %w", c.base, errors.Unwrap(err))
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusNoContent {
		return resp, nil
	}
	defer closeBody(resp)
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	var failure admin.Failure
	if json.Unmarshal(b, &failure) == nil && failure.Error != "" {
		return nil, &answerError{failure}
	}
	return nil, fmt.Errorf("the node at %s answers %s: %.200s", c.base, resp.Status, strings.TrimSpace(string(b)))
}

// closeBody closes a response. The rest of its body is not needed.
func closeBody(resp *http.Response) { _ = resp.Body.Close() }

// change sends a request whose answer has no body.
func (c *client) change(ctx context.Context, method, path string, body any) error {
	resp, err := c.do(ctx, method, path, body)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// answer sends a POST request, and reads the answer into v.
func (c *client) answer(ctx context.Context, path string, body, v any) error {
	resp, err := c.do(ctx, http.MethodPost, path, body)
	if err != nil {
		return err
	}
	defer closeBody(resp)
	return json.NewDecoder(io.LimitReader(resp.Body, maxStatus)).Decode(v)
}

// maxStatus is the largest status that a command reads, in bytes.
const maxStatus = 256 << 20

// Paths of the API.
const (
	statusPath    = "/api/v1/status"
	clusterPath   = "/api/v1/cluster" // a part of the status
	nodesPath     = clusterPath + "/nodes"
	sourcePath    = "/api/v1/source"
	switchPath    = sourcePath + "/switch"
	serversPath   = "/api/v1/servers"
	restorePath   = "/api/v1/restore"
	binlogsPath   = "/api/v1/binlogs"
	slotsPath     = "/api/v1/slots"
	archivePath   = "/api/v1/archive"
	replicasPath  = "/api/v1/replicas"
	variablesPath = "/api/v1/variables"
	checkPath     = "/api/v1/check"
	settingsPath  = "/api/v1/settings"
	eventsPath    = "/api/v1/events"
	usersPath     = "/api/v1/users"
)

// status returns the node's status.
func (c *client) status(ctx context.Context) (st admin.Status, err error) {
	_, err = c.read(ctx, statusPath, &st)
	return st, err
}

// cluster returns the node's view of its cluster.
func (c *client) cluster(ctx context.Context) (group admin.Cluster, err error) {
	_, err = c.read(ctx, clusterPath, &group)
	return group, err
}

// read fetches JSON into v, and returns its text.
func (c *client) read(ctx context.Context, path string, v any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	resp, err := c.get(ctx, path)
	if err != nil {
		return nil, err
	}
	defer closeBody(resp)
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxStatus))
	if err != nil {
		return nil, fmt.Errorf("read the response of %s: %w", c.base, err)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return nil, fmt.Errorf("the server at %s is not kingbus: %w", c.base, err)
	}
	return b, nil
}
