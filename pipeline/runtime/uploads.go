package runtime

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine/files"
)

// uploadLink implements files.PartStore, by streaming each part to the node.
type uploadLink struct {
	conn *slicechan.Conn
	// latest holds the last Hello, or answer to the current offer, that Store has not taken. Each supersedes the previous one.
	latest chan received

	mu      sync.Mutex
	accepts bool
	offer   uint64 // the only ID whose answers count
}

func newUploadLink(conn *slicechan.Conn) *uploadLink {
	return &uploadLink{conn: conn, latest: make(chan received, 1)}
}

// handleMessage takes a Hello or an Upload. It does not block.
func (l *uploadLink) handleMessage(d received) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.Hello != nil {
		l.accepts = d.Hello.Uploads
	} else if d.Upload.ID != l.offer {
		d.discard()
		return
	}
	l.discardLatest()
	l.latest <- d
}

func (l *uploadLink) discardLatest() {
	select {
	case d := <-l.latest:
		d.discard()
	default:
	}
}

func (d received) discard() {
	if d.file != nil {
		d.file.Close()
	}
}

// nextOffer ends the current offer, and returns the ID for another.
func (l *uploadLink) nextOffer() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardLatest()
	l.offer++
	return l.offer
}

// Accepts implements files.PartStore.
func (l *uploadLink) Accepts() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.accepts
}

const opUpload = "store output"

// Store implements files.PartStore.
func (l *uploadLink) Store(ctx context.Context, p files.Part, write func(io.Writer) error) error {
	defer l.nextOffer()
	err := l.sendOffer(p)
	for err == nil {
		var d received
		select {
		case d = <-l.latest:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		switch {
		case d.Hello != nil:
			err = l.sendOffer(p)
		case d.Upload.Fail != nil:
			kind, _ := errs.ParseKind(d.Upload.Fail.Kind)
			return errs.E(kind, "", "%s", d.Upload.Fail.Message).WithHint("%s", d.Upload.Fail.Hint)
		case d.Upload.Done:
			return nil
		case d.file == nil:
			return errs.E(errs.Exhausted, opUpload, "the slice has too many open files")
		default:
			err = fillPipe(ctx, d.file, write)
		}
	}
	return err
}

func (l *uploadLink) sendOffer(p files.Part) error {
	offer := &slicechan.UploadOffer{ID: l.nextOffer(), Part: slicechan.Part{Block: p.Block, Bytes: p.Bytes, Digest: p.Digest}}
	if !l.Accepts() {
		return errs.E(errs.Unavailable, opUpload, "the node's agent has been replaced by an earlier release")
	}
	return l.conn.Send(slicechan.Up{Upload: offer})
}

// fillPipe writes a part to a pipe, and closes the pipe. It returns nil if the agent closes its end early, because the
// next message then says what to do.
func fillPipe(ctx context.Context, pipe *os.File, write func(io.Writer) error) error {
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() { pipe.Close() })()
	w := &pipeWriter{pipe: pipe}
	if err := write(w); !w.isBroken {
		return err
	}
	return nil
}

// pipeWriter tells a broken pipe from a broken connection to the source of the data.
type pipeWriter struct {
	pipe     *os.File
	isBroken bool
}

func (w *pipeWriter) Write(p []byte) (int, error) {
	n, err := w.pipe.Write(p)
	w.isBroken = errors.Is(err, syscall.EPIPE)
	return n, err
}
