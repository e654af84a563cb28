package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kingbus/internal/archive/store"
	"kingbus/test/kit/storetest"
)

// TestAcceptEncodingIsNotSigned: Google Cloud Storage appends to the header Accept-Encoding before it
// checks the signature. So a signature that covers this header never matches.
func TestAcceptEncodingIsNotSigned(t *testing.T) {
	f, s := startFake(t)
	f.set(func(w http.ResponseWriter, r *http.Request) bool {
		signed := strings.Contains(r.Header.Get("Authorization"), "accept-encoding")
		if !signed && r.Header.Get("Accept-Encoding") == "identity" {
			return false
		}
		refuse(w, http.StatusForbidden, "SignatureDoesNotMatch")
		return true
	})
	storetest.Suite(t, s)
}

// TestHintsFor403: AWS also sends the status 403 to an account that has all permissions for the bucket.
func TestHintsFor403(t *testing.T) {
	for _, c := range []struct {
		code, message, want string
		cold                bool
	}{
		{"InvalidObjectState", "not valid for the storage class of the object", "restore it first", true},
		{"AccessDenied", "the user is not authorized to perform: kms:Decrypt", "kms:GenerateDataKey", false},
	} {
		f, s := startFake(t)
		f.set(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
			return true
		})
		_, err := s.Get(t.Context(), "a", 0, -1)
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, store.ErrCold) != c.cold {
			t.Errorf("%s: got %v, want %q", c.code, err, c.want)
		}
	}
}
