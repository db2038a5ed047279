package runtime

import (
	"context"
	"os"
	"sync"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// link is the engine's Link and Store in a cluster. The node does the work of both.
type link struct {
	conn   *slicechan.Conn
	fail   context.CancelCauseFunc
	orders chan checkpoint.Order
	order  checkpoint.Order // the last one; only hear uses it

	mu     sync.Mutex
	status checkpoint.Status
	last   slicechan.News // with the last report or receipt
	asked  uint64
	asks   map[uint64]*ask
	made   map[*os.File]uint64  // the empty files, and the asks that made them
	filled []slicechan.BlobFile // since the last report or receipt
}

type ask struct {
	slicechan.Ask
	done chan struct{}
	file *os.File
	fail *slicechan.Fail
}

func newLink(conn *slicechan.Conn, fail context.CancelCauseFunc) *link {
	return &link{conn: conn, fail: fail, orders: make(chan checkpoint.Order, 1), asks: map[uint64]*ask{}, made: map[*os.File]uint64{}}
}

// send is called with mu held, so that no old message overtakes a new one.
func (l *link) send(u slicechan.Up) {
	if err := l.conn.Send(u); err != nil {
		l.fail(errs.E(errs.Internal, "tell the node", "%w", err))
	}
}

// repeat tells a new agent what the one before knew.
func (l *link) repeat() {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.last
	all.Status = &l.status
	l.send(slicechan.Up{News: &all})
	for _, a := range l.asks {
		l.send(slicechan.Up{Ask: &a.Ask})
	}
}

func (l *link) hear(d *slicechan.Down, file *os.File) {
	if d.Order != nil {
		if d.Order.Committed < l.order.Committed || d.Order.Published < l.order.Published {
			l.fail(errs.E(errs.Fenced, "take order", "the cluster has gone back to an earlier checkpoint, as after a restored backup"))
			return
		}
		l.order = *d.Order
		select {
		case <-l.orders:
		default:
		}
		l.orders <- *d.Order
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.asks[d.Answer.ID]; a != nil {
		a.file, a.fail = file, d.Answer.Fail
		delete(l.asks, a.ID)
		close(a.done)
	} else if file != nil {
		file.Close() // A repeated ask has two answers.
	}
}

func (l *link) ask(ctx context.Context, what slicechan.Ask) (*os.File, error) {
	const op = "open a file of a checkpoint"
	a := &ask{Ask: what, done: make(chan struct{})}
	l.mu.Lock()
	l.asked++
	a.ID, l.asks[l.asked] = l.asked, a
	l.send(slicechan.Up{Ask: &a.Ask})
	l.mu.Unlock()
	select {
	case <-a.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	switch {
	case a.fail != nil:
		kind, _ := errs.ParseKind(a.fail.Kind)
		return nil, errs.E(kind, op, "%s", a.fail.Message).WithHint("%s", a.fail.Hint)
	case a.file == nil:
		return nil, errs.E(errs.Exhausted, op, "the slice has too many open files")
	case !a.Start && a.Blob == nil:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.made[a.file] = a.ID
	}
	return a.file, nil
}

// Create implements engine.Store.
func (l *link) Create(ctx context.Context) (*os.File, error) { return l.ask(ctx, slicechan.Ask{}) }

// Open implements engine.Store.
func (l *link) Open(ctx context.Context, b checkpoint.Blob) (*os.File, error) {
	return l.ask(ctx, slicechan.Ask{Blob: &b})
}

// Put implements engine.Store. The node stores the file before it passes on the next report or receipt.
func (l *link) Put(_ context.Context, f *os.File, b checkpoint.Blob) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.filled = append(l.filled, slicechan.BlobFile{Ask: l.made[f], Blob: b})
	delete(l.made, f)
	return nil
}

// Orders implements engine.Link.
func (l *link) Orders() <-chan checkpoint.Order { return l.orders }

// Status implements engine.Link.
func (l *link) Status(s *checkpoint.Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	problem := l.status.Problem
	l.status, l.status.Problem = *s, problem
	l.send(slicechan.Up{News: &slicechan.News{Status: &l.status}})
}

// Problem implements engine.Link.
func (l *link) Problem(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.status.Problem = text[:min(len(text), maxMessage)]
	l.send(slicechan.Up{News: &slicechan.News{Status: &l.status}})
}

// Report implements engine.Link.
func (l *link) Report(r *checkpoint.Report) { l.tell(slicechan.News{Report: r}) }

// Receipt implements engine.Link.
func (l *link) Receipt(r *checkpoint.Receipt) { l.tell(slicechan.News{Receipt: r}) }

func (l *link) tell(n slicechan.News) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.Files, l.filled = l.filled, nil
	l.last = n
	l.send(slicechan.Up{News: &n})
}
