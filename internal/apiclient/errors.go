package apiclient

import (
	"context"
	"errors"
	"path"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	runinkv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// grpcCode returns the gRPC code for an error kind. Kinds that share a code are distinguished by the status detail.
func grpcCode(k errs.Kind) codes.Code {
	switch k {
	case errs.Invalid:
		return codes.InvalidArgument
	case errs.NotFound:
		return codes.NotFound
	case errs.Exists:
		return codes.AlreadyExists
	case errs.Conflict:
		return codes.FailedPrecondition
	case errs.Unauthenticated:
		return codes.Unauthenticated
	case errs.Denied:
		return codes.PermissionDenied
	case errs.Exhausted:
		return codes.ResourceExhausted
	case errs.Unavailable:
		return codes.Unavailable
	case errs.Timeout:
		return codes.DeadlineExceeded
	case errs.Corrupt:
		return codes.DataLoss
	case errs.Unimplemented:
		return codes.Unimplemented
	case errs.Fenced:
		return codes.Aborted
	}
	return codes.Internal
}

// kindOfCode is the inverse of grpcCode, for statuses that have no ErrorDetail.
func kindOfCode(c codes.Code) errs.Kind {
	for k := errs.Internal; k <= errs.Fenced; k++ {
		if grpcCode(k) == c {
			return k
		}
	}
	if c == codes.Canceled {
		return errs.Timeout
	}
	return errs.Internal
}

// Status converts err to a gRPC status that carries its kind, message, field, place and hint, and the leader hint if
// one is given. It returns nil for nil, and returns an error that is already a status unchanged.
func Status(err error, leader *runinkv1.LeaderHint) error {
	if err == nil {
		return nil
	}
	var e *errs.Error
	if !errors.As(err, &e) {
		switch {
		case errors.Is(err, context.Canceled):
			return status.FromContextError(context.Canceled).Err()
		case errors.Is(err, context.DeadlineExceeded):
			return status.FromContextError(context.DeadlineExceeded).Err()
		}
		if _, ok := status.FromError(err); ok {
			return err
		}
	}
	k := errs.KindOf(err)
	d := &runinkv1.ErrorDetail{Kind: k.String(), Hint: errs.HintOf(err)}
	if e != nil {
		d.Field, d.Place = e.Field, e.Place
	}
	st := status.New(grpcCode(k), err.Error())
	full, derr := st.WithDetails(d)
	if leader != nil && derr == nil {
		full, derr = full.WithDetails(leader)
	}
	if derr != nil { // the details could not be encoded; the code is still correct
		return st.Err()
	}
	return full.Err()
}

// remoteError is the peer's error message without gRPC's prefix. It still works with status.FromError.
type remoteError struct {
	st  *status.Status
	msg string
}

func (r remoteError) Error() string              { return r.msg }
func (r remoteError) GRPCStatus() *status.Status { return r.st }

// splitMessage removes the place, operation and field from a message produced by Status, so that they are not
// printed twice.
func splitMessage(st *status.Status, place, field string) (op string, cause error) {
	msg := st.Message()
	if place != "" {
		msg = strings.TrimPrefix(msg, place+": ")
	}
	if field != "" {
		if before, after, ok := strings.Cut(msg, ": "+field+": "); ok { // match the leading ": " too, since an op like "delete herd" ends with a field name
			return before, remoteError{st, after}
		}
		if after, ok := strings.CutPrefix(msg, field+": "); ok {
			return "", remoteError{st, after}
		}
	}
	return "", remoteError{st, msg}
}

// FromStatus converts a gRPC status back to an errs.Error with the peer's kind, field, place and hint. If the status
// has no details, Op is the method name, or says that the control plane could not be reached. An errs.Error is
// returned unchanged.
func FromStatus(method string, err error) error { return fromStatus(method, nil, err) }

// fromStatus is like FromStatus, but also reports which addresses were tried.
func fromStatus(method string, tried []string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*errs.Error](err); ok {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		return err
	}
	e := &errs.Error{Kind: kindOfCode(st.Code()), Err: remoteError{st, st.Message()}}
	for _, d := range st.Details() {
		if d, ok := d.(*runinkv1.ErrorDetail); ok {
			if k, ok := errs.ParseKind(d.GetKind()); ok {
				e.Kind = k
			}
			e.Field, e.Place, e.Hint = d.GetField(), d.GetPlace(), d.GetHint()
			e.Op, e.Err = splitMessage(st, e.Place, e.Field)
			if strings.Contains(st.Message(), "unsupported plan version") { // The server advises a rebuild, which would not help.
				e.Hint = "the cluster runs an older release than this CLI: upgrade the cluster with `runink node upgrade`, or use the CLI of its release"
			}
			return e
		}
	}
	e.Op = path.Base(method)
	if e.Kind == errs.Unimplemented {
		e.Op = "this needs a later release than the cluster runs"
		e.Hint = "upgrade all control nodes first; `runink version` shows the release of each"
	}
	if e.Kind != errs.Unavailable {
		// Any other error, including a timeout, may have come after the call reached the method, so keep the method
		// name.
		return e
	}
	// The call never reached the method, and the method name would mean nothing to the user.
	e.Op = "reach the control plane"
	if len(tried) > 0 {
		e.Op += " at " + strings.Join(tried, ", ")
	}
	msg := unquoteConnError(st.Message())
	if isCertificateError(msg) {
		// gRPC reports a certificate failure during the handshake as Unavailable.
		_, reason, ok := strings.Cut(msg, "authentication handshake failed: ")
		if !ok {
			reason = "the server rejected our certificate: " + msg
		}
		e.Kind, e.Err = errs.Unauthenticated, remoteError{st, reason}
		e.Hint = "nothing was sent; if the cluster is not bootstrapped yet, run `runink cluster bootstrap`, otherwise compare the pins with the output of `runink cluster init`"
		if !ok {
			e.Hint += "; `runink doctor --for cluster` shows whether our certificate has expired"
		}
		return e
	}
	if len(tried) == 1 {
		msg = strings.TrimPrefix(msg, "dial tcp "+tried[0]+": ")
	}
	e.Err = remoteError{st, msg}
	e.Hint = "check that a control node is running at this address; use --address to try another, or `runink context list` to see the known addresses"
	return e
}

// unquoteConnError extracts the quoted cause from a gRPC connection error. It drops gRPC's prefix ("connection
// error: desc = "), which tells the user nothing.
func unquoteConnError(msg string) string {
	before, quoted, ok := strings.Cut(msg, "connection error: desc = ")
	if !ok {
		return msg
	}
	prefix, err := strconv.QuotedPrefix(quoted)
	if err != nil {
		return msg
	}
	reason, err := strconv.Unquote(prefix)
	if err != nil {
		return msg
	}
	reason = strings.TrimPrefix(strings.TrimPrefix(reason, "transport: "), "Error while dialing: ")
	return before + reason + quoted[len(prefix):]
}

// LeaderOf returns the leader hint in err, or nil.
func LeaderOf(err error) *runinkv1.LeaderHint {
	st, ok := status.FromError(err)
	if !ok {
		return nil
	}
	for _, d := range st.Details() {
		if d, ok := d.(*runinkv1.LeaderHint); ok {
			return d
		}
	}
	return nil
}
