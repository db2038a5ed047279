package iceberg

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/runink/runink/sdk/connector"
)

// exchange is a request to a catalog, and its response. The library reveals neither the status, nor the credentials that
// the catalog vends, nor the metadata's text.
type exchange struct {
	token  string // replaces the login's token
	status int    // 0 without a complete response
	body   []byte
	// amend may change the request just before it is sent. It may be nil.
	amend func(*http.Request) error
}

type exchangeKey struct{}

// attach returns a context whose requests an observer records in x.
func (x *exchange) attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, exchangeKey{}, x)
}

// exchangeOf returns the attached exchange, or nil.
func exchangeOf(ctx context.Context) *exchange {
	x, _ := ctx.Value(exchangeKey{}).(*exchange)
	return x
}

func (x *exchange) succeeded() bool { return x.status/100 == 2 }

// observer is the transport below the library's client.
type observer struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (o observer) RoundTrip(request *http.Request) (*http.Response, error) {
	x := exchangeOf(request.Context())
	if x == nil {
		return o.RoundTripper.RoundTrip(request)
	}
	if request.URL.Query().Get("snapshots") == "refs" { // Expiry would delete the files of the other snapshots.
		return nil, connector.Invalid("remove it from the catalog's overrides", "the catalog's setting snapshot-loading-mode=refs is not supported")
	}
	request = request.Clone(request.Context())
	if x.amend != nil {
		if err := x.amend(request); err != nil {
			return nil, err
		}
	}
	if x.token != "" {
		request.Header.Set("Authorization", "Bearer "+x.token)
	}
	response, err := o.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	x.body, err = io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	x.status, response.Body = response.StatusCode, io.NopCloser(bytes.NewReader(x.body))
	if x.status/100 == 3 {
		// A redirect would take the token to another server, and turn a commit into a GET request that seems to succeed.
		return nil, errors.New("redirects are not followed")
	}
	return response, nil
}
