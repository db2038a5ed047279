package http

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"net/http"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// Splits implements connector.Source. The response body is a single split.
func (w *httpConnector) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	c, err := newClient(&p, e.Auth)
	if err != nil {
		return nil, err
	}
	defer c.CloseIdleConnections()
	split := connector.Split{Name: p.String()}
	// Find the size and version with a GET request for one byte, because some servers do not support HEAD. If the
	// server ignores the range and sends the whole body, the body is closed unread.
	extraHeaders := http.Header{"Range": {"bytes=0-0"}}
	err = w.retry(ctx, func() (bool, error) {
		r, err := get(ctx, c, &p, extraHeaders)
		if err == nil && r.StatusCode == http.StatusRequestedRangeNotSatisfiable { // the resource is empty
			extraHeaders = nil
			_ = r.Body.Close() // the body is not needed
			r, err = get(ctx, c, &p, extraHeaders)
		}
		if err != nil {
			return false, err
		}
		defer r.Body.Close()
		split.Version = version(r.Header)
		switch r.StatusCode {
		case http.StatusOK:
			split.Size = r.ContentLength
		case http.StatusPartialContent:
			_, split.Size, err = contentRange(r.Header)
		default:
			err = statusError(r)
		}
		return false, err
	})
	if err != nil {
		return nil, explain(err, "inspect %s", &p)
	}
	return []connector.Split{split}, nil
}

// get sends a GET request. The caller must close the response body.
func get(ctx context.Context, c *http.Client, p *parsedEndpoint, extraHeaders http.Header) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url.String(), nil)
	if err != nil {
		return nil, err
	}
	r.Header = p.header.Clone()
	maps.Copy(r.Header, extraHeaders)
	r.Header.Set("Accept-Encoding", "identity") // ranges would otherwise refer to the compressed bytes
	resp, err := c.Do(r)
	if err != nil {
		return nil, transportError(ctx, err)
	}
	return resp, nil
}

// version returns the validator that identifies the current content. It prefers a strong ETag, then the modification
// date. A weak ETag is the last choice, because it cannot be used in a range request.
func version(h http.Header) string {
	tag, modified := h.Get("ETag"), h.Get("Last-Modified")
	if modified != "" && modified != h.Get("Date") && isWeak(tag) { // a date equal to the response time is ignored, because many servers send that for generated content
		return modified
	}
	return tag
}

func isWeak(version string) bool { return version == "" || strings.HasPrefix(version, "W/") }

// contentRange returns the offset of a partial response and the total size, which is -1 if the server does not know
// it.
func contentRange(h http.Header) (first, size int64, err error) {
	text := h.Get("Content-Range")
	var last int64
	if _, err := fmt.Sscanf(text, "bytes %d-%d/%d", &first, &last, &size); err == nil {
		return first, size, nil
	}
	if _, err := fmt.Sscanf(text, "bytes %d-%d/*", &first, &last); err == nil {
		return first, -1, nil
	}
	return 0, 0, fmt.Errorf("the server sent an invalid Content-Range %q", text)
}

// Read implements connector.Source.
func (w *httpConnector) Read(ctx context.Context, e connector.Endpoint, split connector.Split, out io.Writer) error {
	return w.ReadRange(ctx, e, split, 0, -1, out)
}

// ReadRange implements connector.Ranges. A negative length reads to the end. If the server does not support ranges,
// the bytes before offset are read and discarded.
func (w *httpConnector) ReadRange(ctx context.Context, e connector.Endpoint, split connector.Split, offset, length int64, out io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	c, err := newClient(&p, e.Auth)
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	d := download{client: c, endpoint: &p, split: split, offset: offset, pos: offset, end: split.Size, out: out}
	if length >= 0 {
		d.end = offset + length
	}
	if split.Size >= 0 && d.end > split.Size {
		return fmt.Errorf("cannot read %d bytes of %s at offset %d: its size is %d", length, &p, offset, split.Size)
	}
	err = w.retry(ctx, func() (bool, error) {
		startPos := d.pos
		err := d.request(ctx)
		return d.pos > startPos, err
	})
	return explain(err, "read %s", &p)
}

// download copies a byte range of a resource, using as many requests as necessary.
type download struct {
	client   *http.Client
	endpoint *parsedEndpoint
	split    connector.Split
	// The range is from offset to end, and the bytes before pos have been written. end is negative if it is unknown.
	offset, pos, end int64
	out              io.Writer
	writtenHash      maphash.Hash // hash of the bytes written so far
}

// request sends one request and writes its response. It returns a *retryableError if another request may fetch the
// rest.
func (d *download) request(ctx context.Context) error {
	if d.pos == d.end {
		return nil
	}
	extraHeaders := http.Header{}
	if d.pos > 0 && !isWeak(d.split.Version) {
		extraHeaders.Set("Range", fmt.Sprintf("bytes=%d-", d.pos))
		if d.end >= 0 {
			extraHeaders.Set("Range", fmt.Sprintf("bytes=%d-%d", d.pos, d.end-1))
		}
		extraHeaders.Set("If-Range", d.split.Version)
	}
	r, err := get(ctx, d.client, d.endpoint, extraHeaders)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	body := &responseReader{Reader: r.Body}
	switch r.StatusCode {
	case http.StatusOK:
		if d.changed(r.Header, r.ContentLength) {
			return errChanged()
		}
		if err := d.skip(body); err != nil {
			return err
		}
	case http.StatusPartialContent:
		first, size, err := contentRange(r.Header)
		if err != nil {
			return err
		}
		if d.changed(r.Header, size) {
			return errChanged()
		}
		if first != d.pos {
			return fmt.Errorf("the server sent a range starting at byte %d instead of %d", first, d.pos)
		}
	case http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
		return errChanged()
	default:
		return statusError(r)
	}
	return d.copy(body)
}

// copy writes the remainder of a response, up to the end of the range.
func (d *download) copy(body *responseReader) error {
	in := io.Reader(body)
	if d.end >= 0 {
		in = io.LimitReader(body, d.end-d.pos)
	}
	n, err := io.CopyBuffer(io.MultiWriter(&d.writtenHash, d.out), in, make([]byte, 256<<10))
	d.pos += n
	switch {
	case body.err != nil:
		return &retryableError{error: body.err}
	case err != nil:
		return err // from the writer
	case d.end >= 0 && d.pos < d.end:
		return &retryableError{error: fmt.Errorf("the server's response ended at byte %d of %d", d.pos, d.end)}
	}
	return nil
}

// skip reads past the bytes that were already written, and verifies that they have not changed.
func (d *download) skip(body *responseReader) error {
	var reread maphash.Hash
	reread.SetSeed(d.writtenHash.Seed())
	_, err := io.CopyN(io.Discard, body, d.offset)
	if err == nil {
		_, err = io.CopyN(&reread, body, d.pos-d.offset)
	}
	switch {
	case body.err != nil:
		return &retryableError{error: body.err}
	case err != nil || reread.Sum64() != d.writtenHash.Sum64():
		return errChanged()
	}
	return nil
}

// changed reports whether a response has different content from the split's version.
func (d *download) changed(h http.Header, size int64) bool {
	return d.split.Version != "" && version(h) != d.split.Version || size >= 0 && d.split.Size >= 0 && size != d.split.Size
}

// errChanged returns the error for a resource that changed during the run. Continuing would mix two versions.
func errChanged() error {
	return connector.Invalid("run the pipeline again when the resource is not being modified", "the resource changed after the run started")
}

// responseReader records read errors, so that io.Copy's caller can distinguish them from write errors.
type responseReader struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (a *responseReader) Read(p []byte) (int, error) {
	n, err := a.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		a.err = err
	}
	return n, err
}
