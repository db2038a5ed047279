package main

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

// status returns the HTTP status that a request ended with, 0 if there was none.
func status(err error) int {
	if e, ok := errors.AsType[*awshttp.ResponseError](err); ok {
		return e.HTTPStatusCode()
	}
	return 0
}

// elsewhere returns the bucket's region if a request was sent to another one. The answer to HEAD has no body that says so.
func elsewhere(err error) string {
	e, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok || e.HTTPStatusCode() != http.StatusMovedPermanently {
		return ""
	}
	return e.Response.Header.Get("X-Amz-Bucket-Region")
}

// explain says what a request was for, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	doing := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e), Hint: "see whether the server runs, and whether the endpoint is right"}
	}
	if hint := trust.Hint(err); hint != "" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, err), Hint: hint, Permanent: true}
	}
	if region := elsewhere(err); region != "" {
		return connector.InvalidField(optionRegion, fmt.Sprintf("write region=%q", region), "%s: the bucket is in the region %s", doing, region)
	}
	api, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return fmt.Errorf("%s: %w", doing, err)
	}
	cause := errors.New(api.ErrorCode())
	if text := api.ErrorMessage(); text != "" {
		cause = fmt.Errorf("%s (%s)", text, api.ErrorCode())
	}
	out := &connector.Error{Err: fmt.Errorf("%s: %w", doing, cause)}
	out.Hint, out.Permanent = advice(api.ErrorCode(), status(err))
	return out
}

// advice returns the next step after an error that S3 names, and whether it stays until somebody acts.
func advice(code string, status int) (hint string, permanent bool) {
	switch code {
	case "NoSuchBucket":
		return "see whether the bucket's name, the endpoint and the region are right", true
	case "NoSuchKey", "NotFound":
		return "see whether the URI is right; that of a folder ends with a slash", true
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken":
		return "see whether the credentials are right, and those of this server", true
	case "ExpiredToken":
		return "renew the credentials", true
	case "AccessDenied", "Forbidden":
		return "have the credentials' owner allowed to list, read or write here", true
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return "write the bucket's region as region=", true
	case "RequestTimeTooSkewed":
		return "set this machine's clock", true
	}
	return "", status >= http.StatusBadRequest && status < http.StatusInternalServerError &&
		status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
}
