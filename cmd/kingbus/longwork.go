package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"kingbus/internal/admin"
)

// workLine is a line of the answer to long work: the progress, or in the last line the result or
// the failure.
type workLine[R any] struct {
	done, total uint64
	result      *R
	failure     *admin.Failure
}

// longWork lets the node do work that takes long, reports its progress, and returns its result.
// convert translates the lines of the route at path. work names the work in errors.
func longWork[L, R any](
	ctx context.Context, c *client, path, work string, convert func(L) workLine[R], progress func(done, total uint64),
) (result R, err error) {
	return longRequest(ctx, c, path, nil, work, convert, progress)
}

// longRequest is longWork with a body.
func longRequest[L, R any](
	ctx context.Context, c *client, path string, body any, work string, convert func(L) workLine[R],
	progress func(done, total uint64),
) (result R, err error) {
	resp, err := c.do(ctx, http.MethodPost, path, body)
	if err != nil {
		return result, err
	}
	defer closeBody(resp)
	for d := json.NewDecoder(resp.Body); ; {
		var sent L
		if err := d.Decode(&sent); err != nil {
			if errors.Is(err, io.EOF) {
				err = errors.New("the node closed the connection; look at its log")
			}
			return result, fmt.Errorf("the %s was interrupted: %w", work, err)
		}
		line := convert(sent)
		if line.failure == nil && line.result == nil {
			progress(line.done, line.total)
			continue
		}
		// A node of an earlier release refuses the next request as busy until it has ended this response.
		_, _ = io.CopyN(io.Discard, resp.Body, maxStatus) // the last line holds even after an error
		if line.failure != nil {
			return result, &answerError{*line.failure}
		}
		return *line.result, nil
	}
}
