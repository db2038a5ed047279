package telemetry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/runink/runink/internal/redact"
)

// CaptureRedacted is like Capture for a slice that has secrets, which never reach the disk. secrets is called once, when the
// first output arrives. The bytes pass through the agent's memory, so an agent that dies loses those that it has just read.
func (t *SliceLog) CaptureRedacted(ctx context.Context, stream string, pipe *os.File, await func() error, secrets func() *redact.Secrets) error {
	defer pipe.Close()
	stop := context.AfterFunc(ctx, func() { _ = pipe.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	l, chunk := t.streams[stream], make([]byte, spliceChunk)
	var text redact.Stream
	for {
		if err := await(); err != nil {
			return err
		}
		n, err := pipe.Read(chunk)
		switch {
		case errors.Is(err, io.EOF) && text.Secrets == nil:
			l.finish()
			return nil
		case errors.Is(err, io.EOF):
			defer l.finish()
			return l.append(text.End())
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return fmt.Errorf("log %s: %w", stream, err)
		case text.Secrets == nil:
			text.Secrets = secrets()
		}
		if err := l.append(text.Next(chunk[:n])); err != nil {
			return err
		}
	}
}

func (l *logStream) append(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	err := l.rotate()
	if err == nil {
		var n int
		n, err = l.current.Write(data)
		l.advance(int64(n))
	}
	if err != nil {
		return fmt.Errorf("log %s: %w", l.stream, err)
	}
	return nil
}
