package connector

import "errors"

// ErrCorrectable is found by errors.Is in the results of Correctable.
var ErrCorrectable = errors.New("a later change may replace the rejected row")

// Correctable marks the failure of a sink with operation= that has rejected a row and has written none of the
// publications. A streaming run then reads on, and offers the same Number again with the later changes appended.
//
// The sink must therefore accept an invalid row if a later one has the same key, and must ignore all but the key of a delete.
func Correctable(e *Error) *Error {
	marked := *e
	marked.Err = correctable{e.Err}
	return &marked
}

// correctable marks the cause, because callers that add context to an Error copy only its fields.
type correctable struct{ error }

// Unwrap returns the cause and the mark.
func (c correctable) Unwrap() []error { return []error{c.error, ErrCorrectable} }
