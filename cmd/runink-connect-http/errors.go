package main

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

// explain says what a request was for, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	doing := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	if hint := trust.Hint(err); hint != "" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, err), Hint: hint, Permanent: true}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e), Hint: "see whether the server runs, and whether its name and port are right"}
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// failed judges a request that got no answer. Its URL is left out: a server may have redirected to one with a key.
func failed(ctx context.Context, err error) error {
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
	return &laterError{error: err}
}

// refused judges an answer without what was asked for.
func refused(r *http.Response) error {
	err := &connector.Error{Err: fmt.Errorf("the server answers %s", r.Status)}
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return &laterError{error: err, after: retryAfter(r.Header)}
	case http.StatusUnauthorized, http.StatusForbidden:
		err.Hint = `see whether the credentials are right; they come from @secret("PATH", as="auth")`
	case http.StatusNotFound, http.StatusGone:
		err.Hint = "see whether the URI is right"
	case http.StatusMethodNotAllowed:
		err.Hint = "see which method the server takes here"
	case http.StatusRequestEntityTooLarge:
		err.Hint = "write fewer rows at a time, or have the server's limit raised"
	case http.StatusUnsupportedMediaType:
		err.Hint = `name the type that the server takes: headers="Content-Type: …"`
	}
	err.Permanent = r.StatusCode < http.StatusInternalServerError
	return err
}
