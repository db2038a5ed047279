package http

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain prefixes err with the operation that failed, and adds a hint.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	operation := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	if hint := trust.Hint(err); hint != "" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, err), Hint: hint, Permanent: true}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e), Hint: "check that the server is running and that its host name and port are correct"}
	}
	return fmt.Errorf("%s: %w", operation, err)
}

// transportError classifies the error of a request that got no response. It strips the URL, because the server may
// have redirected to a URL that contains a key.
func transportError(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return err
	}
	if trust.Hint(err) != "" {
		return err
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return err
	}
	return &retryableError{error: err}
}

// statusError returns the error for a response with an unexpected status.
func statusError(r *http.Response) error {
	err := &connector.Error{Err: fmt.Errorf("the server returned %s", r.Status)}
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return &retryableError{error: err, retryAfter: retryAfter(r.Header)}
	case http.StatusUnauthorized, http.StatusForbidden:
		err.Hint = `check the credentials, which come from @secret("PATH", as="auth")`
	case http.StatusNotFound, http.StatusGone:
		err.Hint = "check the URI"
	case http.StatusMethodNotAllowed:
		err.Hint = "check which method the server accepts for this URI"
	case http.StatusRequestEntityTooLarge:
		err.Hint = "write fewer rows at a time, or raise the server's size limit"
	case http.StatusUnsupportedMediaType:
		err.Hint = `set a content type that the server accepts: headers="Content-Type: …"`
	}
	err.Permanent = r.StatusCode < http.StatusInternalServerError
	return err
}
