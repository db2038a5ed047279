package login

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	patience   = 10 * time.Second // for one request, with its answer
	answerSize = 1 << 20          // oauth2 has the same limit for its own requests
)

// bounded returns a client that ends slow requests and long answers, and stays as safe as the issuer's address.
func bounded(issuer string, c *http.Client) *http.Client {
	var b http.Client
	if c != nil {
		b = *c
	}
	if b.Timeout <= 0 || b.Timeout > patience {
		b.Timeout = patience
	}
	if b.Transport == nil {
		b.Transport = http.DefaultTransport
	}
	b.Transport = limited{b.Transport}
	b.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		if via[0].Method != http.MethodGet {
			return http.ErrUseLastResponse // it would take a code or a secret elsewhere
		}
		if len(via) > 5 {
			return errors.New("it redirects more than five times")
		}
		return sameSafety(issuer, r.URL.String())
	}
	return &b
}

// limited bounds the size of answers. It also turns failed GET requests into errors with their status, because go-oidc
// returns only text for them.
type limited struct{ http.RoundTripper }

// status is the error of a GET request that failed, with the HTTP status of the answer.
type status int

func (s status) Error() string {
	return fmt.Sprintf("it answered %d %s", int(s), http.StatusText(int(s)))
}

// RoundTrip implements http.RoundTripper.
func (l limited) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := l.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if r.Method == http.MethodGet && answer.StatusCode >= 400 {
		return nil, errors.Join(status(answer.StatusCode), answer.Body.Close())
	}
	answer.Body = &limitedBody{ReadCloser: answer.Body, left: answerSize}
	return answer, nil
}

type limitedBody struct {
	io.ReadCloser
	left int
}

// Read implements io.Reader.
func (b *limitedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.left -= n; b.left < 0 {
		return 0, fmt.Errorf("its answer is longer than %d bytes", answerSize)
	}
	return n, err
}
