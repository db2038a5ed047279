package operator

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// BlockError is an error that occurred while a block was running.
type BlockError struct {
	Block string
	Err   error
}

// Error returns the message of the cause, which includes the block's name.
func (e *BlockError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BlockError) Unwrap() error { return e.Err }

// ErrorIn attributes err to block b of plan p, and adds the block's name and location to the message. It returns err
// unchanged if it is nil or already a *BlockError.
func ErrorIn(b *plan.Block, p *plan.Plan, err error) error {
	if _, ok := errors.AsType[*BlockError](err); ok || err == nil {
		return err
	}
	return &BlockError{Block: b.Name, Err: &errs.Error{
		Kind: errs.KindOf(err), Op: string(b.Kind) + " " + b.Name, Place: BlockLocation(b, p), Hint: errs.HintOf(err), Err: err,
	}}
}

// BlockLocation returns the source location of a block for messages, such as "flights.dsl:12:3".
func BlockLocation(b *plan.Block, p *plan.Plan) string {
	file := cmp.Or(b.Pos.File, p.Source)
	if b.Pos.Line == 0 {
		return file
	}
	return fmt.Sprintf("%s:%d:%d", file, b.Pos.Line, max(b.Pos.Col, 1))
}
