package s3

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// faultyEndpoint serves one object, but lets fault intercept each request. fault reports whether it has handled the request.
func faultyEndpoint(t *testing.T, text string, fault func(n int64, w http.ResponseWriter, r *http.Request) bool) connector.Endpoint {
	t.Helper()
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := requests.Add(1); fault(n, w, r) {
			return
		}
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
	}))
	t.Cleanup(server.Close)
	return connector.Endpoint{URI: "s3://bucket/a", Auth: "key:secret", Options: map[string]string{"endpoint": server.URL}}
}

func slowDown(w http.ResponseWriter, status int) {
	w.WriteHeader(status)
	fmt.Fprint(w, "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>")
}

// An object is read either completely or not at all, despite any of these server behaviours.
func TestServerFaults(t *testing.T) {
	isolateEnv(t)
	text := random(5*chunkSize + 99)
	for name, fault := range map[string]func(n int64, w http.ResponseWriter, r *http.Request) bool{
		"no fault": func(int64, http.ResponseWriter, *http.Request) bool { return false },
		"503 SlowDown": func(n int64, w http.ResponseWriter, _ *http.Request) bool {
			if n%3 == 2 {
				slowDown(w, http.StatusServiceUnavailable)
			}
			return n%3 == 2
		},
		"429": func(n int64, w http.ResponseWriter, _ *http.Request) bool {
			if n%3 == 2 {
				slowDown(w, http.StatusTooManyRequests)
			}
			return n%3 == 2
		},
		"a connection that breaks mid-response": func(n int64, w http.ResponseWriter, r *http.Request) bool {
			return n%2 == 0 && serveTruncated(w, r, text, 1000)
		},
		"a response shorter than its Content-Length": func(_ int64, w http.ResponseWriter, r *http.Request) bool {
			return serveTruncated(w, r, text, chunkSize/3)
		},
		"a range shorter than requested": func(_ int64, w http.ResponseWriter, r *http.Request) bool {
			first, last, ok := requestedRange(r)
			if !ok || last-first < 1<<20 {
				return false
			}
			r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, first+1<<20))
			return false
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := faultyEndpoint(t, text, fault)
			s := &store{}
			splits, err := s.Splits(t.Context(), e)
			if err != nil {
				t.Fatal(err)
			}
			var got bytes.Buffer
			if err := s.Read(t.Context(), e, splits[0], &got); err != nil || got.String() != text {
				t.Errorf("got %d bytes, want %d; error: %v", got.Len(), len(text), err)
			}
		})
	}
}

// requestedRange returns the byte range in a request's Range header.
func requestedRange(r *http.Request) (first, last int, ok bool) {
	_, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last)
	return first, last, err == nil
}

// serveTruncated announces the requested range but sends only size bytes of it.
func serveTruncated(w http.ResponseWriter, r *http.Request, text string, size int) bool {
	first, last, ok := requestedRange(r)
	if !ok || last-first < size {
		return false
	}
	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, len(text)))
	w.Header().Set("Content-Length", fmt.Sprint(last-first+1))
	w.WriteHeader(http.StatusPartialContent)
	fmt.Fprint(w, text[first:first+size])
	return true
}

// An unrecoverable failure results in an error, never in truncated data.
func TestUnrecoverableFailures(t *testing.T) {
	isolateEnv(t)
	text := random(100)
	for name, tt := range map[string]struct {
		fault func(n int64, w http.ResponseWriter, r *http.Request) bool
		want  string
	}{
		"every response is empty": {
			func(_ int64, w http.ResponseWriter, r *http.Request) bool { return serveTruncated(w, r, text, 0) },
			"keep ending at byte 10 of 100",
		},
		"ranges are not supported": {
			func(_ int64, _ http.ResponseWriter, r *http.Request) bool { r.Header.Del("Range"); return false },
			"starting at byte 0 instead of 10",
		},
		"the credentials expire": {
			func(n int64, w http.ResponseWriter, _ *http.Request) bool {
				if n > 1 {
					w.WriteHeader(http.StatusBadRequest)
					fmt.Fprint(w, "<Error><Code>ExpiredToken</Code><Message>The provided token has expired.</Message></Error>")
				}
				return n > 1
			},
			"The provided token has expired",
		},
		"the object is replaced": {
			func(n int64, w http.ResponseWriter, _ *http.Request) bool {
				if n > 1 {
					w.WriteHeader(http.StatusPreconditionFailed)
				}
				return n > 1
			},
			"changed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := faultyEndpoint(t, text, tt.fault)
			s := &store{}
			splits, err := s.Splits(t.Context(), e)
			if err != nil {
				t.Fatal(err)
			}
			var got bytes.Buffer
			err = s.ReadRange(t.Context(), e, splits[0], 10, -1, &got)
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("ReadRange() = %d bytes, %v; want an error containing %q", got.Len(), err, tt.want)
			}
		})
	}
}

// A listing that never completes fails before it exhausts memory.
func TestTooManyObjects(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	isolateEnv(t)
	e := faultyEndpoint(t, "", func(n int64, w http.ResponseWriter, _ *http.Request) bool {
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken>", n)
		for i := range 1000 {
			fmt.Fprintf(w, "<Contents><Key>%01000d</Key><Size>1</Size></Contents>", n*1000+int64(i))
		}
		fmt.Fprint(w, "</ListBucketResult>")
		return true
	})
	e.URI = "s3://bucket/"
	_, err := (&store{}).Splits(t.Context(), e)
	wantPermanent(t, err, "too many objects match s3://bucket/: the listing of the first 60033 exceeds 60 MiB")
}

// An untrusted certificate fails immediately. AWS_CA_BUNDLE makes it trusted.
func TestUntrusted(t *testing.T) {
	isolateEnv(t)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // otherwise the server logs the rejected handshakes
	server.StartTLS()
	t.Cleanup(server.Close)
	e := connector.Endpoint{URI: "s3://bucket/a", Auth: "key:secret", Options: map[string]string{"endpoint": server.URL}}
	_, err := (&store{}).Splits(t.Context(), e)
	wantPermanent(t, err, "certificate")

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(bundle, text, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err = (&store{}).Splits(t.Context(), e)
	wantPermanent(t, err, "NotFound") // the server's response, so the handshake succeeded
}

// A missing permission for numbered files fails the check, before the run publishes a part of its files.
func TestNumberedFilesNeedPermissions(t *testing.T) {
	isolateEnv(t)
	for _, tt := range []struct {
		uri, denied string // denied is a parameter of the query
		fails       bool
	}{
		{"s3://bucket/{#}.csv", "list-type", true},
		{"s3://bucket/{day}/{#}.csv", "list-type", true},
		{"s3://bucket/{#}.csv", "uploadId", true},
		{"s3://bucket/{#}.csv", "uploads", false},
		{"s3://bucket/{day}.csv", "list-type", false},
	} {
		e := faultyEndpoint(t, "", func(_ int64, w http.ResponseWriter, r *http.Request) bool {
			switch query := r.URL.Query(); {
			case query.Has(tt.denied):
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			case query.Has("list-type"):
				fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
			case query.Has("uploadId"):
				http.Error(w, "<Error><Code>InvalidArgument</Code></Error>", http.StatusBadRequest)
			default:
				return false
			}
			return true
		})
		e.URI, e.Sink = tt.uri, true
		if err := new(store).Check(t.Context(), e); tt.fails {
			wantPermanent(t, err, "access denied")
		} else if err != nil {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
