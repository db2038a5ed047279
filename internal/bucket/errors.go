package bucket

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/http"
	"strings"

	"github.com/runink/runink/internal/errs"
)

const (
	hintUnreachable = "check that the store is running and reachable from this node; `runink cluster store` shows its address and state"
	hintAddress     = "check the bucket, --endpoint and --region passed to `runink cluster store move`"
	hintKeys        = "provide keys with list, read, write and delete permission using `runink cluster store move ... --credentials FILE`"
)

func opOf(req *http.Request) string {
	return "S3 store: " + req.Method + " " + req.URL.Scheme + "://" + req.URL.Host + req.URL.Path
}

func unreachable(req *http.Request, err error) error {
	hint := hintUnreachable
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "specify the CA of the store's certificate with `runink cluster store move ... --ca FILE`"
	}
	return errs.E(errs.Unavailable, opOf(req), "the store is not responding: %w", err).WithHint("%s", hint)
}

// errorBody is the body of an S3 error response.
type errorBody struct{ Code, Message string }

// responseError converts an unsuccessful response to an error, and closes its body.
func responseError(resp *http.Response) error {
	var f errorBody
	if decode(resp, &f) != nil { // A HEAD response has no body, and a proxy's response may have any body.
		f = errorBody{}
	}
	return f.toError(resp)
}

func (f errorBody) toError(resp *http.Response) error {
	detail := cmp.Or(f.Code, resp.Status)
	if f.Message != "" {
		detail += ": " + f.Message
	}
	newError := func(kind errs.Kind, message, hint string) error {
		return errs.E(kind, opOf(resp.Request), "%s (%.300s)", message, detail).WithHint("%s", hint)
	}
	switch status := resp.StatusCode; {
	case status == http.StatusInsufficientStorage || strings.Contains(f.Code, "Quota") || strings.Contains(f.Code, "StorageFull"):
		return newError(errs.Exhausted, "the store is full", "free up space in the store or raise the bucket's quota; `runink delete` removes the files of old runs")
	case f.Code == "XAmzContentSHA256Mismatch" || f.Code == "BadDigest" || f.Code == "XAmzContentChecksumMismatch": // the last is MinIO's
		return newError(errs.Corrupt, "the content does not match its digest", "nothing was stored; upload the file again")
	case f.Code == "RequestTimeTooSkewed":
		return newError(errs.Unavailable, "the store rejected the request's timestamp", "synchronize the clocks of the control nodes and the store")
	case f.Code == "NoSuchBucket" || f.Code == "AuthorizationHeaderMalformed" || status/100 == 3:
		return newError(errs.Unavailable, "the bucket was not found", hintAddress)
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		return newError(errs.Unavailable, "the store rejected the credentials", hintKeys)
	case status == http.StatusNotFound && f.Code != "NoSuchUpload":
		return newError(errs.NotFound, "the object is missing", hintAddress)
	case status == http.StatusRequestedRangeNotSatisfiable:
		return newError(errs.Invalid, "the offset is outside the object", "read it from the beginning")
	}
	return newError(errs.Unavailable, "the store rejected the request", hintUnreachable)
}
