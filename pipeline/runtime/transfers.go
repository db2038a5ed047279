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

// transferLink asks the node to transfer bytes to and from the artifact store. It implements files.PartStore and
// scratch.ObjectStore.
type transferLink struct {
	conn  *slicechan.Conn
	slots chan struct{}

	mu     sync.Mutex
	hello  *slicechan.Hello // the latest; nil at first
	lastID uint64
	// inboxes holds the last Hello or answer that each unfinished request has not taken. Each supersedes the previous one.
	inboxes map[uint64]chan received
}

func newTransferLink(conn *slicechan.Conn) *transferLink {
	return &transferLink{conn: conn, slots: make(chan struct{}, slicechan.MaxTransfers), inboxes: map[uint64]chan received{}}
}

// handleMessage takes a Hello or a Transfer. It does not block.
func (l *transferLink) handleMessage(d received) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.Hello != nil {
		l.hello = d.Hello
		for id, inbox := range l.inboxes {
			empty(inbox)
			inbox <- d
			delete(l.inboxes, id) // No later answer may supersede the Hello.
		}
		return
	}
	inbox := l.inboxes[d.Transfer.ID]
	if inbox == nil {
		d.discard()
		return
	}
	empty(inbox)
	inbox <- d
}

func empty(inbox chan received) {
	select {
	case d := <-inbox:
		d.discard()
	default:
	}
}

func (d received) discard() {
	if d.file != nil {
		d.file.Close()
	}
}

// Accepts implements files.PartStore.
func (l *transferLink) Accepts() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hello != nil && l.hello.StoresParts
}

// Store implements files.PartStore.
func (l *transferLink) Store(ctx context.Context, p files.Part, write func(io.Writer) error) error {
	req := slicechan.TransferRequest{Part: &slicechan.Part{Block: p.Block, Bytes: p.Bytes, Digest: p.Digest}}
	return l.transfer(ctx, req, func(pipe *os.File) error { return fillPipe(pipe, write) })
}

// Put implements scratch.ObjectStore.
func (l *transferLink) Put(ctx context.Context, object int64, content []byte) error {
	req := &slicechan.ScratchRequest{Method: slicechan.ScratchPut, Object: object, Size: int64(len(content))}
	return l.transfer(ctx, slicechan.TransferRequest{Scratch: req}, func(pipe *os.File) error {
		return fillPipe(pipe, func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
	})
}

// Get implements scratch.ObjectStore.
func (l *transferLink) Get(ctx context.Context, object, offset int64, into []byte) error {
	req := &slicechan.ScratchRequest{Method: slicechan.ScratchGet, Object: object, Offset: offset, Size: int64(len(into))}
	// A few bytes fit in the pipe, so the last answer can supersede it before it has been read.
	for isFilled := false; !isFilled; {
		err := l.transfer(ctx, slicechan.TransferRequest{Scratch: req}, func(pipe *os.File) error {
			_, err := io.ReadFull(pipe, into)
			isFilled = err == nil
			if errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) { // The next message says what to do.
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Delete implements scratch.ObjectStore.
func (l *transferLink) Delete(ctx context.Context, object int64) error {
	req := &slicechan.ScratchRequest{Method: slicechan.ScratchDelete, Object: object}
	return l.transfer(ctx, slicechan.TransferRequest{Scratch: req}, func(*os.File) error { return nil })
}

const opTransfer = "use the artifact store"

var errNewAgent = errors.New("the node has a new agent")

// transfer calls use for each pipe that the agent sends, until the transfer has ended.
func (l *transferLink) transfer(ctx context.Context, req slicechan.TransferRequest, use func(pipe *os.File) error) error {
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for {
		if err := l.askAgent(ctx, req, use); !errors.Is(err, errNewAgent) {
			return err
		}
	}
}

func (l *transferLink) askAgent(ctx context.Context, req slicechan.TransferRequest, use func(pipe *os.File) error) error {
	id, inbox := l.open()
	defer l.close(id, inbox)
	req.ID = id
	if err := l.conn.Send(slicechan.Up{Transfer: &req}); err != nil {
		return err
	}
	last, err := awaitLast(ctx, inbox, use)
	if err != nil {
		return errs.Join(err, l.conn.Send(slicechan.Up{Transfer: &slicechan.TransferRequest{ID: id}}))
	}
	if f := last.Fail; f != nil {
		kind, _ := errs.ParseKind(f.Kind)
		return errs.E(kind, "", "%s", f.Message).WithHint("%s", f.Hint)
	}
	return nil
}

func (l *transferLink) open() (id uint64, inbox chan received) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	l.inboxes[l.lastID] = make(chan received, 1)
	return l.lastID, l.inboxes[l.lastID]
}

func (l *transferLink) close(id uint64, inbox chan received) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.inboxes, id)
	empty(inbox)
}

// awaitLast passes each pipe to use, and returns the last answer.
func awaitLast(ctx context.Context, inbox chan received, use func(pipe *os.File) error) (*slicechan.Transfer, error) {
	for {
		var d received
		select {
		case d = <-inbox:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		switch {
		case d.Hello != nil:
			return nil, errNewAgent
		case d.Transfer.Done:
			return d.Transfer, nil
		case d.file == nil:
			return nil, errs.E(errs.Exhausted, opTransfer, "the slice has too many open files")
		}
		release := context.AfterFunc(ctx, d.discard)
		err := use(d.file)
		release()
		d.discard()
		if err != nil && ctx.Err() == nil {
			return nil, err
		}
	}
}

// fillPipe returns nil if the agent closes its end early, because the next message then says what to do.
func fillPipe(pipe *os.File, write func(io.Writer) error) error {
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
