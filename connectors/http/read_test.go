package http

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// random returns pseudo-random data, so that no range can be mistaken for another.
func random(size int) string {
	b := make([]byte, size)
	source := rand.NewChaCha8([32]byte{})
	if _, err := source.Read(b); err != nil {
		panic(err) // ChaCha8.Read never fails
	}
	return string(b)
}

// serve starts a server and returns a source that reads from it.
func serve(t *testing.T, handler http.HandlerFunc) connector.Endpoint {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return connector.Endpoint{URI: server.URL + "/a?key=planted"}
}

// read returns the content of a source.
func read(t *testing.T, e connector.Endpoint) (string, error) {
	t.Helper()
	w := &httpConnector{initialBackoff: time.Millisecond}
	splits, err := w.Splits(t.Context(), e)
	if err != nil {
		return "", err
	}
	var got bytes.Buffer
	err = w.Read(t.Context(), e, splits[0], &got)
	return got.String(), err
}

// serveFile responds like a static file server.
func serveFile(w http.ResponseWriter, r *http.Request, text string) {
	w.Header().Set("ETag", `"1"`)
	http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
}

// abortingWriter aborts the connection after a number of bytes.
type abortingWriter struct {
	http.ResponseWriter
	remaining int
}

// Write implements io.Writer.
func (b *abortingWriter) Write(p []byte) (int, error) {
	n, err := b.ResponseWriter.Write(p[:min(len(p), b.remaining)])
	if b.remaining -= n; b.remaining == 0 && err == nil {
		panic(http.ErrAbortHandler)
	}
	return n, err
}

// The complete content is read, despite any of these server behaviours.
func TestFaults(t *testing.T) {
	text := random(3<<20 + 99)
	for name, handler := range map[string]func(n int64, w http.ResponseWriter, r *http.Request){
		"a file": func(_ int64, w http.ResponseWriter, r *http.Request) { serveFile(w, r, text) },
		"a file with a date": func(_ int64, w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader(text))
		},
		"no length, no ranges, no version": func(_ int64, w http.ResponseWriter, _ *http.Request) {
			for i := range 3 {
				fmt.Fprint(w, text[i<<20:(i+1)<<20])
			}
			fmt.Fprint(w, text[3<<20:])
		},
		"429 and 503": func(n int64, w http.ResponseWriter, r *http.Request) {
			switch n % 3 {
			case 0:
				w.WriteHeader(http.StatusTooManyRequests)
			case 1:
				w.Header().Set("Retry-After", "0")
				w.WriteHeader(http.StatusServiceUnavailable)
			default:
				serveFile(w, r, text)
			}
		},
		"broken connections": func(_ int64, w http.ResponseWriter, r *http.Request) {
			serveFile(&abortingWriter{w, 300_000}, r, text)
		},
		"broken connections without ranges": func(n int64, w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("ETag", `W/"1"`)
			fmt.Fprint(&abortingWriter{w, min(int(n)*1_000_000, len(text)+1)}, text)
		},
		"ranges that are shorter than requested": func(_ int64, w http.ResponseWriter, r *http.Request) {
			var first, last int
			if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err == nil {
				r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, min(last, first+1<<20)))
				serveFile(w, r, text)
				return
			}
			serveFile(&abortingWriter{w, 100_000}, r, text)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			got, err := read(t, serve(t, func(w http.ResponseWriter, r *http.Request) { handler(requests.Add(1), w, r) }))
			if err != nil || got != text {
				t.Errorf("got %d bytes, want %d; error: %v", len(got), len(text), err)
			}
		})
	}
}

// An unrecoverable failure results in an error, never in truncated data.
func TestUnrecoverableFailures(t *testing.T) {
	text := random(1 << 20)
	for want, handler := range map[string]func(n int64, w http.ResponseWriter, r *http.Request){
		"404 Not Found":    func(_ int64, w http.ResponseWriter, r *http.Request) { http.NotFound(w, r) },
		"401 Unauthorized": func(_ int64, w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) },
		"resource changed": func(n int64, w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", fmt.Sprintf(`"%d"`, n))
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
		},
		"the resource changed after the run started": func(n int64, w http.ResponseWriter, _ *http.Request) { // no version header reveals the change
			fmt.Fprint(&abortingWriter{w, 500_000}, fmt.Sprint(n, text))
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			got, err := read(t, serve(t, func(w http.ResponseWriter, r *http.Request) { handler(requests.Add(1), w, r) }))
			wantPermanent(t, err, want)
			if got == text {
				t.Error("the whole content was read despite the failure")
			}
		})
	}
	for want, handler := range map[string]http.HandlerFunc{
		"503 Service Unavailable and requested a retry in 1h0m0s": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusServiceUnavailable)
		},
		"unexpected EOF": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "10")
			fmt.Fprint(w, "short")
		},
	} {
		if _, err := read(t, serve(t, handler)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "planted") {
			t.Errorf("read error = %v, want one containing %q and no secret", err, want)
		}
	}
}

func TestEmpty(t *testing.T) {
	got, err := read(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") != "" { // as some servers do
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
		}
	}))
	if err != nil || got != "" {
		t.Errorf("read() = %q, %v; want no data", got, err)
	}
}

func TestRanges(t *testing.T) {
	text := random(10_000)
	for name, handler := range map[string]http.HandlerFunc{
		"with ranges":    func(w http.ResponseWriter, r *http.Request) { serveFile(w, r, text) },
		"without ranges": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) },
	} {
		e, w := serve(t, handler), &httpConnector{}
		splits, err := w.Splits(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range [][2]int64{{0, 10_000}, {9_999, 1}, {9_000, -1}, {5, 100}, {7, 0}} {
			var got bytes.Buffer
			end := r[0] + r[1]
			if r[1] < 0 {
				end = int64(len(text))
			}
			if err := w.ReadRange(t.Context(), e, splits[0], r[0], r[1], &got); err != nil || got.String() != text[r[0]:end] {
				t.Errorf("%s: ReadRange(%v) = %d bytes, %v; want that range of the content", name, r, got.Len(), err)
			}
		}
	}
}

// A redirect to another host is followed only if the pipeline lists that host. The credentials are never sent to it.
func TestRedirects(t *testing.T) {
	target := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Key") != "" {
			t.Error("the redirect target received the credentials")
		}
		serveFile(w, r, "text")
	})
	e := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-Key") != "planted":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/b":
			http.Redirect(w, r, target.URI, http.StatusFound)
		default:
			http.Redirect(w, r, "/b", http.StatusFound)
		}
	})
	e.Auth = "X-Key: planted"
	_, err := read(t, e)
	wantPermanent(t, err, "redirected to 127.0.0.1:")
	e.Options = map[string]string{"redirects": strings.TrimSuffix(strings.TrimPrefix(target.URI, "http://"), "/a?key=planted")}
	if got, err := read(t, e); err != nil || got != "text" {
		t.Errorf(`read() = %q, %v; want "text"`, got, err)
	}
}

func TestUntrusted(t *testing.T) {
	_, err := read(t, connector.Endpoint{URI: startUntrustedServer(t).URL})
	wantPermanent(t, err, "certificate")
}

// startUntrustedServer starts a server with an untrusted certificate.
func startUntrustedServer(t *testing.T) *httptest.Server {
	t.Helper()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // otherwise the server logs the rejected handshakes
	server.StartTLS()
	t.Cleanup(server.Close)
	return server
}
