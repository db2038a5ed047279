package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// streamSlice is the workload of a slice whose run never ends. It stores and fetches the slice's blobs, and passes the rest
// between the slice and the leader. Nothing of it is recorded: the slice says it all again to a new agent.
type streamSlice struct {
	pipelineSlice
	connects bool // it has connections that end with the agent that has launched it
	launched bool // by this agent

	serving context.Context
	conn    *slicechan.Conn
	work    sync.WaitGroup
	wake    chan struct{}

	news     sync.Mutex
	status   *checkpoint.Status
	pending  *pending
	problem  string
	order    *apiv1.SliceOrder // the newest
	start    []byte
	hasStart chan struct{}
	asks     map[uint64]bool // that are being answered, or whose file the slice still writes
	starting bool
}

// pending is a report or a receipt that is not committed yet.
type pending struct {
	slicechan.News
	stored time.Time // when the oldest of its blobs was; zero: not all of them are
	cancel context.CancelFunc
}

// maxAsks bounds the files that a slice can have the node make.
const maxAsks = 4 * plan.MaxSliceFiles

func newStreamSlice(t *attempt, as *apiv1.SliceAssignment) *streamSlice {
	return &streamSlice{
		pipelineSlice: pipelineSlice{t}, connects: as.Egress != nil,
		wake: make(chan struct{}, 1), hasStart: make(chan struct{}), asks: map[uint64]bool{},
	}
}

func (s *streamSlice) launch(ctx context.Context, as *apiv1.SliceAssignment) (*keeper.Handle, error) {
	s.launched = true
	return s.pipelineSlice.launch(ctx, as)
}

func (s *streamSlice) attend(ctx context.Context, pidfd *os.File) (func(*slicechan.Up), func()) {
	metrics, end := s.pipelineSlice.attend(ctx, pidfd)
	hear := func(up *slicechan.Up) {
		if metrics(up); up.News != nil {
			s.hear(up.News)
		} else if up.Ask != nil {
			s.ask(*up.Ask)
		}
	}
	return hear, func() {
		s.work.Wait()
		end()
	}
}

func (s *streamSlice) instruct(ctx context.Context, conn *slicechan.Conn) {
	s.serving, s.conn = ctx, conn
	if s.connects && !s.launched {
		s.work.Go(func() { s.kill(ctx, errors.New("its connections have ended with the node's agent")) })
		return
	}
	s.work.Go(func() {
		defer s.a.attendance.join(s)()
		s.passOrders(ctx)
	})
}

// kill ends the attempt, so that its region begins again at the last checkpoint.
func (s *streamSlice) kill(ctx context.Context, why error) {
	if ctx.Err() != nil {
		return
	}
	s.log.Warn("the slice is ended", "why", why)
	s.insist(func(ctx context.Context) error { return s.a.cfg.Keeper.Kill(ctx, s.id, why.Error()) })
}

func (s *streamSlice) send(d slicechan.Down, f *os.File) {
	if err := s.conn.SendFile(d, f); err != nil && !hungUp(err) {
		s.kill(s.serving, err)
	}
}

func (s *streamSlice) hear(n *slicechan.News) {
	s.news.Lock()
	defer s.news.Unlock()
	if n.Status != nil {
		s.status = n.Status
		s.a.attendance.tell(s)
	}
	if old := s.pending; n.Report == nil && n.Receipt == nil || old != nil && number(&old.News) == number(n) {
		return
	}
	s.settle() // A slice has news only when the last was committed.
	s.pending = &pending{News: *n}
	signal(s.wake)
}

func number(n *slicechan.News) uint64 {
	if n.Report != nil {
		return n.Report.N
	}
	return n.Receipt.Number
}

// committed reports whether an order shows that the news is.
func (p *pending) committed(o *checkpoint.Order) bool {
	if p.Report != nil {
		return o.Committed >= p.Report.N
	}
	return o.Published >= p.Receipt.Number
}

// settle forgets what is pending, with its files.
func (s *streamSlice) settle() {
	p := s.pending
	if s.pending, s.problem = nil, ""; p == nil {
		return
	}
	if p.cancel != nil {
		p.cancel()
	}
	for _, f := range p.Files {
		delete(s.asks, f.Ask)
		if err := there(os.Remove(s.file(f.Ask))); err != nil {
			s.log.Warn("a file of a checkpoint is left until the slice has ended", "err", err)
		}
	}
}

func (s *streamSlice) file(ask uint64) string {
	return filepath.Join(s.dir, "blob-"+strconv.FormatUint(ask, 10))
}

// obey takes the leader's newest order.
func (s *streamSlice) obey(o *apiv1.SliceOrder) {
	s.news.Lock()
	defer s.news.Unlock()
	if s.order = o; s.start == nil && len(o.Start) > 0 {
		s.start = o.Start
		close(s.hasStart)
	}
	signal(s.wake)
}

func (s *streamSlice) passOrders(ctx context.Context) {
	for passed := (*apiv1.SliceOrder)(nil); ; {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		newest, order, err := s.advance(ctx)
		if err != nil {
			s.kill(ctx, err)
			return
		}
		if newest != passed {
			passed = newest
			s.send(slicechan.Down{Order: order}, nil)
		}
	}
}

// advance does what the newest order means for the pending news. Before the first order, that may be committed already.
func (s *streamSlice) advance(ctx context.Context) (*apiv1.SliceOrder, *checkpoint.Order, error) {
	s.news.Lock()
	defer s.news.Unlock()
	if s.order == nil {
		return nil, nil, nil
	}
	order, err := checkpoint.Decode[checkpoint.Order](s.order.Order)
	switch p := s.pending; {
	case err != nil || p == nil:
	case p.committed(order):
		s.settle()
	case p.cancel == nil:
		ctx, p.cancel = context.WithCancel(ctx)
		every := s.order.MaxAge.AsDuration() / 2
		s.work.Go(func() { s.keepStored(ctx, p, every) })
	}
	return s.order, order, err
}

// keepStored stores the blobs of some news, and does so again for as long as no checkpoint has them.
func (s *streamSlice) keepStored(ctx context.Context, p *pending, every time.Duration) {
	stored := make([]time.Time, len(p.Files))
	for {
		g, storing := errgroup.WithContext(ctx)
		for i, f := range p.Files {
			if time.Since(stored[i]) >= every {
				g.Go(func() error {
					defer func() { stored[i] = time.Now() }()
					return s.put(storing, f)
				})
			}
		}
		if err := g.Wait(); err != nil {
			s.kill(ctx, err)
			return
		}
		oldest := slices.MinFunc(append(stored, time.Now()), time.Time.Compare)
		s.say(func() { p.stored, s.problem = oldest, "" })
		if sleep(ctx, time.Until(oldest.Add(every))) != nil {
			return
		}
	}
}

func (s *streamSlice) put(ctx context.Context, b slicechan.BlobFile) error {
	f, err := os.Open(s.file(b.Ask))
	if err != nil {
		return err
	}
	defer f.Close()
	return s.a.putPassing(ctx, s.log, s.herd, f, b.Digest, b.Size, s.waits)
}

func (s *streamSlice) waits(why error) { s.say(func() { s.problem = withHint(why) }) }

// say changes what the leader is to know.
func (s *streamSlice) say(change func()) {
	s.news.Lock()
	defer s.news.Unlock()
	change()
	s.a.attendance.tell(s)
}

func (s *streamSlice) ask(a slicechan.Ask) {
	s.news.Lock()
	known, many := s.asks[a.ID], len(s.asks) >= maxAsks
	if !many {
		s.asks[a.ID] = true
	}
	s.news.Unlock()
	if known {
		return
	}
	if many {
		s.kill(s.serving, errors.New("it asks for too many files"))
		return
	}
	s.work.Go(func() {
		f, err := s.open(s.serving, a)
		answer := &slicechan.Answer{ID: a.ID}
		if err != nil {
			answer.Fail = &slicechan.Fail{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
		} else {
			defer f.Close()
		}
		if s.serving.Err() == nil { // Otherwise the next agent answers.
			s.send(slicechan.Down{Answer: answer}, f)
		}
	})
}

func (s *streamSlice) open(ctx context.Context, a slicechan.Ask) (*os.File, error) {
	name := s.file(a.ID)
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil || !a.Start && a.Blob == nil {
		return f, err
	}
	defer s.say(func() { delete(s.asks, a.ID) })
	if err = os.Remove(name); err == nil && a.Start {
		err = s.writeStart(ctx, f)
	} else if err == nil {
		err = s.download(ctx, *a.Blob, f)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (s *streamSlice) writeStart(ctx context.Context, w io.Writer) error {
	s.say(func() { s.starting = true })
	select {
	case <-s.hasStart:
		_, err := w.Write(s.start)
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *streamSlice) download(ctx context.Context, b checkpoint.Blob, w io.Writer) error {
	sum := sha256.New()
	req := &apiv1.DownloadBlobRequest{Digest: b.Digest, Run: s.runID()}
	if err := s.a.fetch(ctx, s.log, req, io.MultiWriter(w, sum), s.waits); err != nil {
		return err
	}
	s.say(func() { s.problem = "" })
	if "sha256:"+hex.EncodeToString(sum.Sum(nil)) != b.Digest {
		return errs.E(errs.Corrupt, "fetch blob", "%s is damaged", b.Digest)
	}
	return nil
}
