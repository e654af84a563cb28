package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kingbus/internal/storage/archive/store"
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
	if err := s.Put(t.Context(), "a", strings.NewReader("a")); err != nil {
		t.Fatal(err)
	}
	body, err := s.Get(t.Context(), "a", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	for _, failed := range s.List(t.Context(), "", "") {
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, body.Close(), s.Delete(t.Context(), "a")); err != nil {
		t.Error(err)
	}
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

func TestKeepsVersions(t *testing.T) {
	f, s := startFake(t)
	for version, want := range map[string]bool{"": false, "null": false, "3HL4kqtJ": true} {
		f.set(func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("X-Amz-Version-Id", version)
			return false
		})
		if err := s.Put(t.Context(), "a"+version, strings.NewReader("a")); err != nil || store.Keeps(s) != want {
			t.Errorf("version %q: keeps %t, %v", version, store.Keeps(s), err)
		}
	}
}

// TestColdClasses: GLACIER_IR and the classes of Google Cloud Storage can be read at once.
func TestColdClasses(t *testing.T) {
	for class, want := range map[string]bool{
		"": false, "STANDARD": false, "GLACIER_IR": false, "ARCHIVE": false, "GLACIER": true, "DEEP_ARCHIVE": true,
		"GLACIER restored": false,
	} {
		f, s := startFake(t)
		name, restored := strings.CutSuffix(class, " restored")
		status := ""
		if restored {
			status = "<RestoreStatus><RestoreExpiryDate>2099-01-01T00:00:00.000Z</RestoreExpiryDate></RestoreStatus>"
		}
		f.set(func(w http.ResponseWriter, _ *http.Request) bool {
			_, _ = fmt.Fprintf(w, "<ListBucketResult><Contents><Key>some/prefix/a</Key>"+
				"<StorageClass>%s</StorageClass>%s</Contents></ListBucketResult>", name, status)
			return true
		})
		var got []bool
		for o, err := range s.List(t.Context(), "", "") {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, o.Cold)
		}
		if len(got) != 1 || got[0] != want {
			t.Errorf("%q: got %v, want %t", class, got, want)
		}
	}
}
