package controlplane

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
)

// webClient calls the REST API and loads pages of the web UI, with an API key.
type webClient struct {
	base, key string
	client    *http.Client
}

func newWebClient(ctx context.Context, b *testing.B, c *devcluster.Cluster, role string) *webClient {
	var key struct{ Secret string }
	gobench.Must(b, c.CLI.JSON(ctx, &key, "apikey", "create", "--herd", measure.Herd, "--role", role))
	// This is the benchmark's own cluster, and its root CA is not in the system trust store.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	b.Cleanup(client.CloseIdleConnections)
	return &webClient{base: "https://" + c.Address, key: key.Secret, client: client}
}

// open returns the body of a successful response.
func (c *webClient) open(ctx context.Context, b *testing.B, method, path string, body io.Reader) io.ReadCloser {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	gobench.Must(b, err)
	if strings.HasPrefix(path, "/ui/") {
		req.AddCookie(&http.Cookie{Name: "__Host-runink", Value: c.key})
	} else {
		req.Header.Set("Authorization", "Bearer "+c.key)
	}
	resp, err := c.client.Do(req)
	gobench.Must(b, err)
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		b.Fatalf("%s returned %s", path, resp.Status)
	}
	return resp.Body
}

func (c *webClient) get(ctx context.Context, b *testing.B, path string) []byte {
	body := c.open(ctx, b, http.MethodGet, path, nil)
	defer body.Close()
	text, err := io.ReadAll(body)
	gobench.Must(b, err)
	return text
}
