package s3client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const (
	// renewalMargin is how long before their expiry credentials are renewed. It is at most half of their lifetime.
	renewalMargin = 5 * time.Minute
	// denialPeriod is how long a denial that new credentials did not cure counts as a lack of permission.
	denialPeriod = time.Minute
)

// renewing caches credentials that expire. Unlike aws.CredentialsCache, it keeps valid credentials while their issuer is
// unavailable, and replaces those that the server rejects before their stated expiry.
type renewing struct {
	fetch func(context.Context) (aws.Credentials, error) // is never called concurrently

	mu          sync.Mutex
	current     aws.Credentials
	fetched     time.Time
	renewAt     time.Time
	deniedUntil time.Time
}

// Retrieve implements aws.CredentialsProvider.
func (r *renewing) Retrieve(ctx context.Context) (aws.Credentials, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current.HasKeys() && (!r.current.CanExpire || time.Now().Before(r.renewAt)) {
		return r.current, nil
	}
	fresh, err := r.fetch(ctx)
	switch {
	case err == nil:
		r.current, r.fetched = fresh, time.Now()
	case r.current.HasKeys() && time.Now().Before(r.current.Expires):
		slog.Warn("cannot renew the credentials for S3, which are still valid", "error", err)
	default:
		return aws.Credentials{}, err
	}
	r.renewAt = r.current.Expires.Add(-min(renewalMargin, time.Until(r.current.Expires)/2))
	return r.current, nil
}

// repeatIfRejected adds a step that repeats a request once, with new credentials, if the server rejects the old ones.
func (r *renewing) repeatIfRejected(stack *middleware.Stack) error {
	step := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
		if _, err := r.Retrieve(ctx); err != nil {
			return middleware.FinalizeOutput{}, middleware.Metadata{}, err
		}
		sent := time.Now()
		out, metadata, err := next.HandleFinalize(ctx, in)
		if !mayRejectCredentials(err) || !r.discard(sent) {
			return out, metadata, err
		}
		if err := in.Request.(*smithyhttp.Request).RewindStream(); err != nil {
			return out, metadata, err
		}
		out, metadata, err = next.HandleFinalize(ctx, in)
		if mayRejectCredentials(err) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.deniedUntil = time.Now().Add(denialPeriod)
		}
		return out, metadata, err
	}
	return stack.Finalize.Add(middleware.FinalizeMiddlewareFunc("RepeatIfRejected", step), middleware.Before)
}

// discard makes Retrieve return newer credentials than those of a rejected request. It reports whether that may help.
func (r *renewing) discard(sent time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.fetched.After(sent):
	case r.current.HasKeys() && !r.current.CanExpire, time.Now().Before(r.deniedUntil):
		return false
	default:
		r.current = aws.Credentials{}
	}
	return true
}

// mayRejectCredentials includes codes with other causes, because servers differ and the response to HEAD has no body.
func mayRejectCredentials(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains([]string{"ExpiredToken", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired", "InvalidAccessKeyId", "AccessDenied", "Forbidden", "BadRequest"}, api.ErrorCode())
}
