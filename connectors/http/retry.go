package http

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

const (
	// maxRetries is the number of times that a request is retried without making progress. The backoff doubles each
	// time, which gives a restarting server about 25 seconds.
	maxRetries     = 8
	initialBackoff = 100 * time.Millisecond
	// maxRetryAfter is the longest delay that a server may request.
	maxRetryAfter = 5 * time.Minute
)

// retryableError is the error of a request that may succeed if it is retried.
type retryableError struct {
	error
	retryAfter time.Duration // the delay that the server requested, or 0
}

// Unwrap returns the cause.
func (e *retryableError) Unwrap() error { return e.error }

// retry calls try until it returns nil or an error that is not retryable. The retry count is reset whenever an
// attempt makes progress.
func (w *httpConnector) retry(ctx context.Context, try func() (progressed bool, err error)) error {
	backoff := retry.Exponential(w.initialBackoff, maxRetryAfter)
	for retries := 0; ; retries++ {
		progressed, err := try()
		if progressed {
			retries = 0
		}
		retryable, ok := errors.AsType[*retryableError](err)
		switch {
		case !ok:
			return err
		case retries == maxRetries:
			return retryable.error
		case retryable.retryAfter > maxRetryAfter:
			return &connector.Error{Err: fmt.Errorf("%w and requested a retry in %s", retryable.error, retryable.retryAfter), Hint: "run the pipeline again after that time"}
		}
		if err := retry.Sleep(ctx, cmp.Or(retryable.retryAfter, backoff.Delay(retries))); err != nil {
			return err
		}
	}
}

// retryAfter returns the delay from the Retry-After header, which holds either seconds or a date.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if s, err := strconv.Atoi(text); err == nil {
		return time.Duration(max(s, 0)) * time.Second
	}
	if date, err := http.ParseTime(text); err == nil {
		return max(time.Until(date), 0)
	}
	return 0
}
