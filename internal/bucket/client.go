package bucket

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// Request is a signed request.
type Request struct {
	URL     string
	Headers map[string]string
	CA      string // as in Location
}

// Client sends signed requests. The zero value is ready. Safe for concurrent use.
//
// Its errors name the object and the next step. They are errs.NotFound for a missing object, errs.Exhausted for a full
// store, errs.Corrupt for content that does not match its signed hash, and errs.Invalid for an offset that is not in the
// object. All others are errs.Unavailable, also refused credentials: an operator can mend them while callers try again.
type Client struct {
	mu        sync.Mutex
	ca        string
	transport *http.Transport
}

const (
	// patience is how long a server may neither take nor send a byte.
	patience = 2 * time.Minute
	// askFirst is the size in bytes above which the server may refuse an upload before its content is sent.
	askFirst = 1 << 20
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
			return connector.Patient(conn, patience), nil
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

// Get reads an object from an offset below its size, and returns the whole size.
func (c *Client) Get(ctx context.Context, r Request, offset int64) (io.ReadCloser, int64, error) {
	resp, err := c.do(ctx, http.MethodGet, r, nil, 0, offset)
	if err != nil {
		return nil, 0, err
	}
	if resp.ContentLength < 0 || offset > 0 && resp.StatusCode != http.StatusPartialContent {
		err := errs.E(errs.Unavailable, opOf(resp.Request), "the answer lacks a length or ignores the range").WithHint(hintAddress)
		return nil, 0, errors.Join(err, resp.Body.Close())
	}
	return answer{resp}, offset + resp.ContentLength, nil
}

// answer explains the errors of reading a body.
type answer struct{ resp *http.Response }

func (a answer) Close() error { return a.resp.Body.Close() }

func (a answer) Read(p []byte) (int, error) {
	n, err := a.resp.Body.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) { // Callers of io.ReadFull would take it for the end.
		err = errors.New("the connection ended within the object")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = unreachable(a.resp.Request, err)
	}
	return n, err
}

// do returns the answer if it is a success. It follows no redirection.
func (c *Client) do(ctx context.Context, method string, r Request, content io.Reader, size, offset int64) (*http.Response, error) {
	transport, err := c.transportFor(r.CA)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, r.URL, nil)
	if err != nil {
		return nil, errs.E(errs.Internal, "ask the S3 store", "%w", err)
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
	if size > askFirst {
		req.Header.Set("Expect", "100-continue")
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, unreachable(req, err)
	}
	if resp.StatusCode/100 != 2 {
		return nil, refusal(resp)
	}
	return resp, nil
}
