package s3client

import (
	"errors"
	"fmt"
	"net"
	"net/http"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// HTTPStatus returns the HTTP status of a failed request, or 0 if there was no response.
func HTTPStatus(err error) int {
	if e, ok := errors.AsType[*awshttp.ResponseError](err); ok {
		return e.HTTPStatusCode()
	}
	return 0
}

// redirectRegion returns the bucket's region if a request was sent to the wrong region. It reads a header, because
// the response to HEAD has no body.
func redirectRegion(err error) string {
	e, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok || e.HTTPStatusCode() != http.StatusMovedPermanently {
		return ""
	}
	return e.Response.Header.Get("X-Amz-Bucket-Region")
}

// Explain prefixes err with the operation that failed, and adds a hint.
func Explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	operation := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent, Lost: e.Lost}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e), Hint: "check that the server is running and that the endpoint is correct"}
	}
	if hint := trust.Hint(err); hint != "" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, err), Hint: hint, Permanent: true}
	}
	if region := redirectRegion(err); region != "" {
		return connector.InvalidField(optionRegion, fmt.Sprintf("set region=%q", region), "%s: the bucket is in region %s", operation, region)
	}
	api, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return fmt.Errorf("%s: %w", operation, err)
	}
	cause := errors.New(api.ErrorCode())
	if text := api.ErrorMessage(); text != "" {
		cause = fmt.Errorf("%s (%s)", text, api.ErrorCode())
	}
	out := &connector.Error{Err: fmt.Errorf("%s: %w", operation, cause)}
	out.Hint, out.Permanent = hintFor(api.ErrorCode(), HTTPStatus(err))
	return out
}

// hintFor returns the hint for an S3 error code, and whether the error will persist until a user intervenes.
func hintFor(code string, status int) (hint string, permanent bool) {
	switch code {
	case "NoSuchBucket":
		return "check the bucket name, the endpoint and the region", true
	case "NoSuchKey", "NotFound":
		return "check the URI; a directory's URI must end with a slash", true
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken":
		return "check that the credentials are correct and belong to this server", true
	case "ExpiredToken":
		return "renew the credentials", true
	case "AccessDenied", "Forbidden":
		return "grant the credentials' owner permission to list, read or write this location", true
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return "set region= to the bucket's region", true
	case "RequestTimeTooSkewed":
		return "correct this machine's clock", true
	}
	return "", isRefusal(status)
}

// isRefusal reports whether a status says that the same request will fail again.
func isRefusal(status int) bool {
	return status >= http.StatusBadRequest && status < http.StatusInternalServerError &&
		status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
}
