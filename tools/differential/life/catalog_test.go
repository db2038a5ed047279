package life

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/tools/servers"
)

// catalog is an Iceberg REST catalog behind a proxy that can mislead a writer about its next commit.
type catalog struct {
	options string // of a source or sink

	mu         sync.Mutex
	beforeNext []byte // the table as it was last loaded before that commit
	staleLoads int    // the number of loads after the commit that get beforeNext
	losesReply bool
	committed  bool
}

func startCatalog(t *testing.T) *catalog {
	server := servers.StartIcebergCatalog(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	address, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	c := &catalog{}
	proxy := httputil.NewSingleHostReverseProxy(address)
	proxy.ModifyResponse = c.modify
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)
	c.options = `catalog="` + front.URL + `", endpoint="` + server.S3Endpoint + `", region="us-east-1", bucket=warehouse`
	return c
}

// mislead sets the faults that follow the next commit.
func (c *catalog) mislead(staleLoads int, losesReply bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.staleLoads, c.losesReply, c.committed = staleLoads, losesReply, false
}

func (c *catalog) modify(r *http.Response) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case r.StatusCode != http.StatusOK || !strings.Contains(r.Request.URL.Path, "/tables/"):
	case r.Request.Method == http.MethodPost:
		if c.losesReply && !c.committed {
			r.StatusCode = http.StatusServiceUnavailable
		}
		c.committed = true
	case !c.committed:
		if c.beforeNext, err = io.ReadAll(r.Body); err != nil {
			return err
		}
		return replaceBody(r, c.beforeNext)
	case c.staleLoads > 0:
		c.staleLoads--
		return replaceBody(r, c.beforeNext)
	}
	return nil
}

func replaceBody(r *http.Response, body []byte) error {
	err := r.Body.Close()
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	r.Header.Del("Content-Length")
	return err
}
