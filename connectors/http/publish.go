package http

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// maxConcurrentUploads is the number of files that are sent concurrently.
const maxConcurrentUploads = 8

// Publish implements connector.Sink. A retried request carries the same Idempotency-Key, and it is up to the server
// to deduplicate it.
func (w *httpConnector) Publish(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	endpoint, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	files, err := p.Files(e)
	if err != nil {
		return err
	}
	c := w.cachedClient
	if c == nil {
		if c, err = newClient(&endpoint, e.Auth); err != nil {
			return err
		}
	}
	if p.Recurs() {
		w.cachedClient = c
	} else {
		defer c.CloseIdleConnections()
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentUploads)
	for _, f := range files {
		g.Go(func() error {
			target, idempotencyKey := endpoint, p.ID
			if f.URI != e.URI {
				u, err := url.Parse(escape(f.URI))
				if err != nil {
					return fmt.Errorf("write %s: a column value produces an invalid URL: %w", &endpoint, err)
				}
				target.url = u
				idempotencyKey += u.EscapedPath()
			}
			err := w.retry(ctx, func() (bool, error) { return false, send(ctx, c, &target, idempotencyKey, f) })
			return explain(err, "write %s", &target)
		})
	}
	return g.Wait()
}

// escape percent-encodes the characters that are not allowed in a URL. Some characters of the column values in uri,
// such as slashes, are already encoded. Those escapes are left unchanged, so that a slash in a value does not become
// a path separator.
func escape(uri string) string {
	var b strings.Builder
	for i := range len(uri) {
		if c := uri[i]; c <= ' ' || c >= 0x7f || strings.IndexByte("\"#<>\\^`{|}", c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// send sends one request.
func send(ctx context.Context, c *http.Client, endpoint *parsedEndpoint, idempotencyKey string, f connector.File) error {
	r, err := http.NewRequestWithContext(ctx, endpoint.method, endpoint.url.String(), nil)
	if err != nil {
		return err
	}
	r.Header = endpoint.header.Clone()
	if r.Header.Get("Content-Type") == "" {
		r.Header.Set("Content-Type", contentType(endpoint.url.Path))
	}
	r.Header.Set("Idempotency-Key", idempotencyKey)
	if r.ContentLength = f.Size; r.ContentLength > 0 {
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(f, 0, f.Size)), nil } // for redirects
		if r.Body, err = r.GetBody(); err != nil {
			return err
		}
	}
	resp, err := c.Do(r)
	if err != nil {
		return transportError(ctx, err)
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode/100 == 2:
		drain(resp.Body)
		return nil
	case resp.StatusCode == http.StatusConflict: // the server is still processing the previous attempt
		return &retryableError{error: statusError(resp), retryAfter: retryAfter(resp.Header)}
	}
	return statusError(resp)
}

// drain reads the rest of a short response so that its connection can be reused.
func drain(body io.ReadCloser) {
	defer time.AfterFunc(time.Second, func() { body.Close() }).Stop()
	_, _ = io.CopyN(io.Discard, body, 64<<10) // the status already confirmed that the server has the rows
}

// contentType returns the media type for a file name.
func contentType(name string) string {
	switch ext := path.Ext(name); ext {
	case ".csv":
		return "text/csv"
	case ".jsonl", ".ndjson":
		return "application/x-ndjson"
	case ".parquet":
		return "application/vnd.apache.parquet"
	default:
		if t := mime.TypeByExtension(ext); t != "" {
			return t
		}
	}
	return "application/octet-stream"
}
