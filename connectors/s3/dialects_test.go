package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// proxy returns a handler that forwards requests to the bucket's server.
func (b *bucket) proxy(t *testing.T) http.Handler {
	t.Helper()
	u, err := url.Parse(b.server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	return httputil.NewSingleHostReverseProxy(u)
}

func testMutualTLS(t *testing.T, b *bucket) {
	b.put(t, map[string]string{"a": "text"})
	front := servers.StartMutualTLS(t, b.proxy(t))
	e := b.endpoint("a", false)
	plain := b.endpoint("a", false)
	e.Options["endpoint"] = front.URL
	connectortest.MutualTLS(t, e, front.Certificate, front.Key)
	plain.Auth = connectortest.Secret(t, plain.Auth, "ca", front.Certificate)
	_, err := b.Splits(t.Context(), plain)
	wantPermanent(t, err, "would not use TLS")
}

// Google's front end rewrites Accept-Encoding, and Amazon requires a checksum if Object Lock applies. A proxy
// simulates both, and the real server behind it verifies signatures and checksums.
func testDialects(t *testing.T, b *bucket) {
	server := b.proxy(t)
	e := b.endpoint("a", true)
	e.Options = faultyEndpoint(t, "", func(_ int64, w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
			t.Errorf("%s has no checksum", r.URL)
		}
		r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
		server.ServeHTTP(w, r)
		return true
	}).Options
	for i, text := range []string{"small", random(partSize + 1)} {
		if err := b.Publish(t.Context(), e, connector.Publication{ID: fmt.Sprint(i), Parts: []connector.Part{connectortest.Part(t, text, 1)}}); err != nil {
			t.Fatal(err)
		}
		if got, err := b.read(t.Context(), "a"); err != nil || got["a"] != text {
			t.Errorf("got %d bytes, want %d; error: %v", len(got["a"]), len(text), err)
		}
	}
}

// A precondition is weakened only if the server rejects it although the ETag matches.
func TestPreconditions(t *testing.T) {
	isolateEnv(t)
	for name, tt := range map[string]struct {
		tags []string // the object's ETag in each HEAD response
		want []string // the If-Match header of each upload; the last upload succeeds
	}{
		"Ceph 16":               {[]string{`"1"`, `"1"`}, []string{`"1"`, `1`}},
		"no ETag is understood": {[]string{`"1"`, `"1"`, `"1"`}, []string{`"1"`, `1`, ``}},
		"other writers":         {[]string{`"1"`, `"2"`, `"3"`}, []string{`"1"`, `"2"`, `"3"`}},
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			var got []string
			e := faultyEndpoint(t, "", func(_ int64, w http.ResponseWriter, r *http.Request) bool {
				mu.Lock()
				defer mu.Unlock()
				if _, err := io.Copy(io.Discard, r.Body); err != nil {
					t.Error(err)
				}
				if r.Method == http.MethodHead {
					w.Header().Set("ETag", tt.tags[len(got)])
				} else if got = append(got, r.Header.Get("If-Match")); len(got) < len(tt.want) {
					w.WriteHeader(http.StatusPreconditionFailed)
				}
				return true
			})
			e.Sink = true
			err := (&store{}).Publish(t.Context(), e, connector.Publication{ID: "1"})
			mu.Lock()
			defer mu.Unlock()
			if err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("preconditions = %q, want %q; error: %v", got, tt.want, err)
			}
		})
	}
}

func TestOtherRegion(t *testing.T) {
	isolateEnv(t)
	e := faultyEndpoint(t, "", func(_ int64, w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		w.WriteHeader(http.StatusMovedPermanently)
		return true
	})
	_, err := (&store{}).Splits(t.Context(), e)
	wantPermanent(t, err, "in region eu-west-1")
}

func TestEncodedKeys(t *testing.T) {
	isolateEnv(t)
	e := faultyEndpoint(t, "", func(_ int64, w http.ResponseWriter, r *http.Request) bool {
		fmt.Fprintf(w, "<ListBucketResult><EncodingType>%s</EncodingType><Contents><Key>a%%01+%%2B</Key></Contents></ListBucketResult>", r.FormValue("encoding-type"))
		return true
	})
	e.URI = "s3://bucket/"
	if got, err := (&store{}).Splits(t.Context(), e); err != nil || len(got) != 1 || got[0].Name != "a\x01 +" {
		t.Errorf("Splits() = %+v, %v; want one split with a decoded name", got, err)
	}
}
