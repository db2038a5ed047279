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
	hintAway    = "see whether the store runs, and whether this node can reach it; `runink cluster store` shows its address and state"
	hintAddress = "see whether the bucket, --endpoint and --region of `runink cluster store move` are right"
	hintKeys    = "give keys that may list, read, write and delete there with `runink cluster store move ... --credentials FILE`"
)

func opOf(req *http.Request) string {
	return "S3 store: " + req.Method + " " + req.URL.Scheme + "://" + req.URL.Host + req.URL.Path
}

func unreachable(req *http.Request, err error) error {
	hint := hintAway
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "name the authority of the store's certificate with `runink cluster store move ... --ca FILE`"
	}
	return errs.E(errs.Unavailable, opOf(req), "the store does not answer: %w", err).WithHint("%s", hint)
}

// fault is the body of an answer that is an error.
type fault struct{ Code, Message string }

// refusal explains an answer that is not a success, and closes it.
func refusal(resp *http.Response) error {
	var f fault
	if decode(resp, &f) != nil { // The answer to HEAD has no body, and that of a proxy may have any.
		f = fault{}
	}
	return f.explain(resp)
}

func (f fault) explain(resp *http.Response) error {
	said := cmp.Or(f.Code, resp.Status)
	if f.Message != "" {
		said += ": " + f.Message
	}
	e := func(kind errs.Kind, what, hint string) error {
		return errs.E(kind, opOf(resp.Request), "%s (%.300s)", what, said).WithHint("%s", hint)
	}
	switch status := resp.StatusCode; {
	case status == http.StatusInsufficientStorage || strings.Contains(f.Code, "Quota") || strings.Contains(f.Code, "StorageFull"):
		return e(errs.Exhausted, "the store is full", "make room in the store or raise the bucket's quota; `runink delete` frees the files of old runs")
	case f.Code == "XAmzContentSHA256Mismatch":
		return e(errs.Corrupt, "the content does not have its digest", "nothing was stored; upload the file again")
	case f.Code == "RequestTimeTooSkewed":
		return e(errs.Unavailable, "the store refuses the time of the request", "set the clocks of the control nodes and of the store")
	case f.Code == "NoSuchBucket" || f.Code == "AuthorizationHeaderMalformed" || status/100 == 3:
		return e(errs.Unavailable, "the bucket is not there", hintAddress)
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		return e(errs.Unavailable, "the store refuses the credentials", hintKeys)
	case status == http.StatusNotFound && f.Code != "NoSuchUpload":
		return e(errs.NotFound, "the object is missing", hintAddress)
	case status == http.StatusRequestedRangeNotSatisfiable:
		return e(errs.Invalid, "the offset is not in the object", "read it from the beginning")
	}
	return e(errs.Unavailable, "the store refuses the request", hintAway)
}
