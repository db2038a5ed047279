package local

import (
	"context"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
)

// directSink passes its only part to a writer without staging it. See Options.DirectStdout.
type directSink struct {
	out    io.Writer
	staged bool
}

func (s *directSink) Stage(context.Context, string) (io.Writer, error) {
	if s.staged {
		return nil, errs.E(errs.Internal, "stage output", "several slices cannot write directly to standard output")
	}
	s.staged = true
	return s.out, nil
}

func (*directSink) Prepare(context.Context) (files.Token, error) { return "", nil }
func (*directSink) Commit(context.Context, files.Token) error    { return nil }
func (*directSink) Abort(context.Context) error                  { return nil }
func (*directSink) TrimHeader(io.Writer, int64)                  {}
func (*directSink) Targets() []string                            { return nil }
