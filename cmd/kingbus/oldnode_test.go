package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestUnknownField: a node that lacks an option does nothing, and the command prints its error as it is.
func TestUnknownField(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Transactions []string
			DryRun       bool `json:"dry_run"`
		}
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"code": "bad_request", "error": %q}`, "the body is not a request: "+err.Error())
			return
		}
		fmt.Fprintln(w, `{"plan": {"complete": true}}`)
	}))
	t.Cleanup(node.Close)
	args := []string{"undo", "0-1-100", "--admin-listen", node.Listener.Addr().String()}
	if r := call(t, nil, args...); r.code != 0 {
		t.Errorf("without the flag: %+v", r)
	}
	r := call(t, nil, append(args, "--whole-rows")...)
	if r.code == 0 || !strings.HasSuffix(r.stderr, `not a request: json: unknown field "whole_rows"`+"\n") {
		t.Errorf("with the flag: %+v", r)
	}
}
