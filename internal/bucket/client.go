package bucket

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/authorities"
	"github.com/runink/runink/sdk/connector"
)

// Request is a signed request.
type Request struct {
	URL     string
	Headers map[string]string
	CA      string // as in Location
}

// Client sends signed requests. The zero value is ready to use. It is safe for concurrent use.
//
// Its errors include the object name and a hint. Their kind is errs.NotFound for a missing object, errs.Exhausted
// for a full store, errs.Corrupt for content that does not match its signed hash, and errs.Invalid for an offset
// outside the object. All other errors are errs.Unavailable. That includes rejected credentials, because an operator
// can fix them while callers keep retrying.
type Client struct {
	mu        sync.Mutex
	ca        string
	transport *http.Transport
}

const (
	// stallTimeout is how long a connection may go without sending or receiving any data.
	stallTimeout = 2 * time.Minute
	// expectContinueSize is the upload size in bytes above which the server gets a chance to reject the request
	// before the body is sent.
	expectContinueSize = 1 << 20
)

func (c *Client) transportFor(ca string) (*http.Transport, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.transport != nil && c.ca == ca {
		return c.transport, nil
	}
	roots, err := authorities.Pool(ca)
	if err != nil {
		return nil, err
	}
	if c.transport != nil {
		c.transport.CloseIdleConnections()
	}
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	c.ca, c.transport = ca, &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return connector.Patient(conn, stallTimeout), nil
		},
		TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		MaxIdleConnsPerHost: 16, IdleConnTimeout: 15 * time.Second, ExpectContinueTimeout: time.Second, DisableCompression: true,
	}
	return c.transport, nil
}

// Put sends the content of a signed upload.
func (c *Client) Put(ctx context.Context, r Request, content io.Reader, size int64) error {
	resp, err := c.do(ctx, http.MethodPut, r, content, size, 0)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Get reads an object starting at offset, which must be less than its size. It also returns the total size.
func (c *Client) Get(ctx context.Context, r Request, offset int64) (io.ReadCloser, int64, error) {
	resp, err := c.do(ctx, http.MethodGet, r, nil, 0, offset)
	if err != nil {
		return nil, 0, err
	}
	if resp.ContentLength < 0 || offset > 0 && resp.StatusCode != http.StatusPartialContent {
		err := errs.E(errs.Unavailable, opOf(resp.Request), "the response has no length or ignores the requested range").WithHint(hintAddress)
		return nil, 0, errors.Join(err, resp.Body.Close())
	}
	return responseBody{resp}, offset + resp.ContentLength, nil
}

// GetRange reads size bytes of an object, starting at offset.
func (c *Client) GetRange(ctx context.Context, r Request, offset, size int64) (io.ReadCloser, error) {
	r.Headers = maps.Clone(r.Headers)
	r.Headers["Range"] = fmt.Sprintf("bytes=%d-%d", offset, offset+size-1)
	resp, err := c.do(ctx, http.MethodGet, r, nil, 0, 0)
	if err != nil {
		return nil, err
	}
	if resp.ContentLength != size {
		err := errs.E(errs.Corrupt, opOf(resp.Request), "the response has %d bytes instead of %d", resp.ContentLength, size)
		return nil, errors.Join(err, resp.Body.Close())
	}
	return responseBody{resp}, nil
}

// Delete removes an object. It succeeds if the object does not exist.
func (c *Client) Delete(ctx context.Context, r Request) error {
	resp, err := c.do(ctx, http.MethodDelete, r, nil, 0, 0)
	if errors.Is(err, errs.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// responseBody adds context to errors from reading a response body.
type responseBody struct{ resp *http.Response }

func (a responseBody) Close() error { return a.resp.Body.Close() }

func (a responseBody) Read(p []byte) (int, error) {
	n, err := a.resp.Body.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) { // Callers of io.ReadFull would mistake it for a normal end of data.
		err = errors.New("the connection closed in the middle of the object")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = unreachable(a.resp.Request, err)
	}
	return n, err
}

// do sends a request and returns the response if it is successful. It does not follow redirects.
func (c *Client) do(ctx context.Context, method string, r Request, content io.Reader, size, offset int64) (*http.Response, error) {
	transport, err := c.transportFor(r.CA)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, r.URL, nil)
	if err != nil {
		return nil, errs.E(errs.Internal, "build a request to the S3 store", "%w", err)
	}
	if size > 0 {
		req.Body, req.ContentLength = io.NopCloser(content), size
	}
	for name, value := range r.Headers {
		req.Header.Set(name, value)
	}
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	if size > expectContinueSize {
		req.Header.Set("Expect", "100-continue")
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, unreachable(req, err)
	}
	if resp.StatusCode/100 != 2 {
		return nil, responseError(resp)
	}
	return resp, nil
}
