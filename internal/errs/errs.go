// Package errs defines the only error type that crosses process boundaries in Runink.
//
// An error records the operation (Op), its subject (Field or Place), the cause (Err), a Kind, and what the operator
// can do about it (Hint). The Kind is preserved over the wire: the API server maps it to a gRPC status and back. The
// package does no I/O and keeps no state. Errors are immutable once returned, and safe to share.
package errs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Kind classifies an error by what the caller can do about it.
type Kind uint8

// Error kinds. The wire format uses their names (see String), not their numeric values.
const (
	Internal        Kind = iota // a bug or an unexpected state; report it
	Invalid                     // the request is invalid; change it
	NotFound                    // the object does not exist
	Exists                      // the object already exists with different content
	Conflict                    // a precondition (revision, epoch, state) failed; read the object again
	Unauthenticated             // the caller's identity could not be verified
	Denied                      // the caller does not have permission
	Exhausted                   // a quota, disk space or another limit is exhausted
	Unavailable                 // retry later or on another node
	Timeout                     // did not finish in time; may still have taken effect
	Corrupt                     // data does not match its digest or checksum
	Unimplemented               // not implemented; see docs/start/status.md
	Fenced                      // the epoch or boot is stale; stop permanently
)

var kindNames = [...]string{
	"internal", "invalid", "not_found", "exists", "conflict", "unauthenticated",
	"denied", "exhausted", "unavailable", "timeout", "corrupt", "unimplemented", "fenced",
}

// String returns the wire name of the kind.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// ParseKind is the inverse of String. It returns Internal and false for an unknown name.
func ParseKind(s string) (Kind, bool) {
	for i, n := range kindNames {
		if n == s {
			return Kind(i), true
		}
	}
	return Internal, false
}

// Error makes a Kind usable as a sentinel: errors.Is(err, errs.NotFound).
func (k Kind) Error() string { return k.String() }

// Error is an error with its context. Create one with E or Wrap.
type Error struct {
	Kind  Kind
	Op    string // the operation that failed, such as "submit run"
	Field string // the field path, flag or name that the error is about; may be empty
	Place string // position in the input as file:line:col; may be empty
	Hint  string // the next step, as a sentence; may be empty
	Err   error  // the cause
}

// E returns an error of the given kind. format and args describe the cause, and may use %w.
func E(kind Kind, op, format string, args ...any) *Error {
	return &Error{Kind: kind, Op: op, Err: fmt.Errorf(format, args...)}
}

// Wrap adds an operation to err and keeps its kind. Wrap(op, nil) is nil.
func Wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: KindOf(err), Op: op, Err: err}
}

// WrapAs is like Wrap, but uses the given kind if err's chain has no Error. It suits an error from an io.Reader, which
// may be a plain I/O error or a connector's report of a permanent failure. err must not be nil.
func WrapAs(kind Kind, op string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		kind = e.Kind
	}
	return &Error{Kind: kind, Op: op, Err: err}
}

// Classify adds an operation to err and gives it a kind, whichever it had. It returns nil if err is nil.
func Classify(kind Kind, op string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: kind, Op: op, Err: err}
}

// IsAny reports whether errors.Is is true for one of the targets.
func IsAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// IsTransient reports whether err is Unavailable or a Timeout, so that another attempt may succeed.
func IsTransient(err error) bool { return IsAny(err, Unavailable, Timeout) }

// WithField returns a copy of e with the field, flag or object that the error is about.
func (e *Error) WithField(f string) *Error { c := *e; c.Field = f; return &c }

// WithHint returns a copy of e with a hint about the next step.
func (e *Error) WithHint(format string, args ...any) *Error {
	c := *e
	c.Hint = fmt.Sprintf(format, args...)
	return &c
}

// At returns a copy of e with a position in an input file.
func (e *Error) At(place string) *Error { c := *e; c.Place = place; return &c }

// Error returns "place: op: field: cause". It does not include the hint; see HintOf.
func (e *Error) Error() string {
	var b strings.Builder
	for _, p := range []string{e.Place, e.Op, e.Field} {
		if p != "" {
			b.WriteString(p)
			b.WriteString(": ")
		}
	}
	if e.Err != nil {
		b.WriteString(e.Err.Error())
	} else {
		b.WriteString(e.Kind.String())
	}
	return b.String()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is this error's kind.
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

// KindOf returns the kind of the outermost Error or bare Kind in err's chain, or Internal if there is none.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if k, ok := errors.AsType[Kind](err); ok {
		return k
	}
	return Internal
}

// HintOf returns the outermost hint in err's chain.
func HintOf(err error) string {
	for err != nil {
		e, ok := errors.AsType[*Error](err)
		if !ok {
			return ""
		}
		if e.Hint != "" {
			return e.Hint
		}
		err = e.Err
	}
	return ""
}

// Join is like errors.Join, but returns err unchanged if cleanupErr is nil.
func Join(err, cleanupErr error) error {
	if cleanupErr == nil {
		return err
	}
	return errors.Join(err, cleanupErr)
}
