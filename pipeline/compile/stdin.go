package compile

import (
	"context"
	"errors"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/infer"
)

// Stdin returns what a source of standard input will read, from its beginning. It may be called several times.
type Stdin func(source string) (io.ReadCloser, error)

type stdinKey struct{}

// WithStdin lets a compilation take the format and the columns of standard input from its beginning.
func WithStdin(ctx context.Context, open Stdin) context.Context {
	return context.WithValue(ctx, stdinKey{}, open)
}

// lookAtStdin finds out what standard input holds.
func (s *scenario) lookAtStdin(b *block, format string) (*infer.Table, error) {
	open, ok := s.world.ctx.Value(stdinKey{}).(Stdin)
	if !ok {
		return nil, errs.E(errs.Invalid, "", "only `runink run --local` and `runink check` look at it").
			WithHint("write a contract: `runink contract infer FILE` makes one of a file like it")
	}
	r, err := open(b.Name)
	if err != nil {
		return nil, err
	}
	t, err := infer.Read(r, format, b.How(), 0)
	if err == nil {
		err = t.Complete(nil, nil, b.How())
	}
	return t, errors.Join(err, r.Close())
}
