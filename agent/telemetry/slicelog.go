package telemetry

import (
	"context"
	"log/slog"
	"os"
)

// SliceLog is the stdout and stderr of one attempt.
type SliceLog struct {
	id, herd string
	steps    func() []string
	streams  map[string]*logStream
	log      *slog.Logger
}

// Capture copies from pipe to a stream, "stdout" or "stderr", until all writers have closed the pipe or ctx is done.
// It then closes pipe. A nil error means that the stream is complete. await is called before each read.
func (t *SliceLog) Capture(ctx context.Context, stream string, pipe *os.File, await func() error) error {
	return t.streams[stream].capture(ctx, pipe, await)
}

// Finish marks both streams as complete, so that readers following them return.
func (t *SliceLog) Finish() {
	for _, l := range t.streams {
		l.finish()
	}
}

// Empty reports whether the slice has written nothing to stdout or stderr.
func (t *SliceLog) Empty() bool {
	for _, l := range t.streams {
		if l.written() > 0 {
			return false
		}
	}
	return true
}
