package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/internal/admin"
)

func TestSearchShowsProgress(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for i := 1; i <= 100 && r.Header.Get(admin.ProgressHeader) != ""; i++ {
			w.Header().Set(admin.ProgressHeader, fmt.Sprintf("%d 200 binlog.000002", 2*i))
			w.WriteHeader(http.StatusProcessing)
		}
		fmt.Fprint(w, "7")
	}))
	defer node.Close()
	var shown strings.Builder
	var got int
	err := newClient(node.URL, "", nil).search(t.Context(), &shown, "/", nil, &got)
	if err != nil || got != 7 || !strings.HasPrefix(shown.String(), "searching binlog.000002 in the archive: ") {
		t.Errorf("%d, %v, %q", got, err, shown.String())
	}
}
