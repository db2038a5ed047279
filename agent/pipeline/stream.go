package pipeline

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/agent/cache"
	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/slice/keeper"
)

// streamSlice is the workload of a process in a streaming run. It stores and fetches the checkpoint blobs of the
// process's slices, and relays all other checkpoint messages between them and the leader. None of this state is
// saved, because the process resends it to a new agent.
type streamSlice struct {
	pipelineSlice
	hasEgress bool // the slice has outbound connections, which close when the agent that launched it exits
	launched  bool // this agent launched the slice
	members   []*streamMember

	serveCtx context.Context
	conn     *slicechan.Conn
	wg       sync.WaitGroup
}

// streamMember is the checkpoint state of one slice of the process. The leader deals with each of them separately.
type streamMember struct {
	*streamSlice
	index int // in slicechan.Spec.Members
	key   *apiv1.SliceKey
	wake  chan struct{}

	stateMu      sync.Mutex
	status       *checkpoint.Status
	pending      *pendingReport
	problem      string
	order        *apiv1.SliceOrder // the leader's latest checkpoint instructions
	start        []byte
	hasStart     chan struct{}
	fileRequests map[uint64]bool // file requests that are in progress, or whose file the slice is still writing
	starting     bool
}

// pendingReport is a checkpoint report or a publication receipt that has not been committed yet.
type pendingReport struct {
	slicechan.StreamUpdate
	storedAt time.Time // when the oldest of its blobs was stored; zero until all of them are stored
	cancel   context.CancelFunc
}

// maxFileRequests limits the number of files that a slice can ask the node to create.
const maxFileRequests = 4 * plan.MaxSliceFiles

func newStreamSlice(t pipelineSlice, assignment *apiv1.SliceAssignment) *streamSlice {
	s := &streamSlice{pipelineSlice: t, hasEgress: assignment.Egress != nil}
	for i, name := range workload.PlanSlices(assignment) {
		s.members = append(s.members, &streamMember{
			streamSlice: s, index: i, key: &apiv1.SliceKey{Run: assignment.Key.Run, Slice: name, Epoch: assignment.Key.Epoch},
			wake: make(chan struct{}, 1), hasStart: make(chan struct{}), fileRequests: map[uint64]bool{},
		})
	}
	return s
}

func (s *streamSlice) Launch(ctx context.Context, assignment *apiv1.SliceAssignment) (*keeper.Handle, error) {
	s.launched = true
	return s.pipelineSlice.Launch(ctx, assignment)
}

func (s *streamSlice) Serve(ctx context.Context, pidfd *os.File) (func(*slicechan.Up), func()) {
	metrics, end := s.pipelineSlice.Serve(ctx, pidfd)
	onMessage := func(up *slicechan.Up) {
		metrics(up)
		switch {
		case up.Member < 0 || up.Member >= len(s.members):
			s.kill(s.serveCtx, errors.New("the process sent a message for a slice that it does not run"))
		case up.Update != nil:
			s.members[up.Member].handleReport(up.Update)
		case up.FileRequest != nil:
			s.members[up.Member].handleFileRequest(*up.FileRequest)
		}
	}
	return onMessage, func() {
		s.wg.Wait()
		end()
	}
}

func (s *streamSlice) StartUpdates(ctx context.Context, conn *slicechan.Conn) {
	s.serveCtx, s.conn = ctx, conn
	if s.hasEgress && !s.launched {
		s.wg.Go(func() { s.kill(ctx, errors.New("the slice lost its connections when the node's agent restarted")) })
		return
	}
	for _, m := range s.members {
		s.wg.Go(func() {
			defer s.runner.checkpoints.register(m)()
			m.forwardOrders(ctx)
		})
	}
}

// kill kills the slice, so that its region restarts from the last checkpoint.
func (s *streamSlice) kill(ctx context.Context, cause error) {
	if ctx.Err() != nil {
		return
	}
	s.Log().Warn("killing slice", "why", cause)
	s.RetryKill(func(ctx context.Context) error { return s.Kill(ctx, cause.Error()) })
}

func (s *streamMember) send(d slicechan.Down, f *os.File) {
	d.Member = s.index
	if err := s.conn.SendFile(d, f); err != nil && !workload.IsSocketClosed(err) {
		s.kill(s.serveCtx, err)
	}
}

func (s *streamMember) handleReport(n *slicechan.StreamUpdate) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if n.Status != nil {
		s.status = n.Status
		s.runner.checkpoints.markChanged(s)
	}
	if old := s.pending; n.Report == nil && n.Receipt == nil || old != nil && reportNumber(&old.StreamUpdate) == reportNumber(n) {
		return
	}
	s.clearPending() // A slice sends a new report only after the previous one has been committed.
	s.pending = &pendingReport{StreamUpdate: *n}
	wake.Up(s.wake)
}

func reportNumber(n *slicechan.StreamUpdate) uint64 {
	if n.Report != nil {
		return n.Report.N
	}
	return n.Receipt.Number
}

// committed reports whether the order shows that p has been committed.
func (p *pendingReport) committed(o *checkpoint.Order) bool {
	if p.Report != nil {
		return o.Committed >= p.Report.N
	}
	return o.Published >= p.Receipt.Number
}

// clearPending discards the pending report and removes its files.
func (s *streamMember) clearPending() {
	p := s.pending
	s.pending, s.problem = nil, ""
	if p == nil {
		return
	}
	if p.cancel != nil {
		p.cancel()
	}
	for _, f := range p.Files {
		delete(s.fileRequests, f.RequestID)
		if err := statedisk.IgnoreNotExist(os.Remove(s.file(f.RequestID))); err != nil {
			s.Log().Warn("failed to remove checkpoint file; it remains until the slice exits", "err", err)
		}
	}
}

// file returns the path of a requested file. The first member's names have no index, because an agent of an earlier
// release may have created them.
func (s *streamMember) file(requestID uint64) string {
	name := "blob-" + strconv.FormatUint(requestID, 10)
	if s.index > 0 {
		name += "-" + strconv.Itoa(s.index)
	}
	return filepath.Join(s.Dir(), name)
}

// handleOrder records the latest checkpoint instructions (SliceOrder) from the leader.
func (s *streamMember) handleOrder(o *apiv1.SliceOrder) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	s.order = o
	if s.start == nil && len(o.Start) > 0 {
		s.start = o.Start
		close(s.hasStart)
	}
	wake.Up(s.wake)
}

func (s *streamMember) forwardOrders(ctx context.Context) {
	for lastForwarded := (*apiv1.SliceOrder)(nil); ; {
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
		if newest != lastForwarded {
			lastForwarded = newest
			s.send(slicechan.Down{Order: order}, nil)
		}
	}
}

// advance applies the latest order to the pending report. It does nothing until the first order arrives, because the
// report may already be committed.
func (s *streamMember) advance(ctx context.Context) (*apiv1.SliceOrder, *checkpoint.Order, error) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if s.order == nil {
		return nil, nil, nil
	}
	order, err := checkpoint.Decode[checkpoint.Order](s.order.Order)
	switch p := s.pending; {
	case err != nil || p == nil:
	case p.committed(order):
		s.clearPending()
	case p.cancel == nil:
		ctx, p.cancel = context.WithCancel(ctx)
		interval := s.order.MaxAge.AsDuration() / 2
		s.wg.Go(func() { s.keepStored(ctx, p, interval) })
	}
	return s.order, order, err
}

// keepStored uploads the blobs of a pending report. Such blobs expire unless a checkpoint references them, so
// keepStored uploads them again periodically until the checkpoint is committed.
func (s *streamMember) keepStored(ctx context.Context, p *pendingReport, interval time.Duration) {
	storedAt := make([]time.Time, len(p.Files))
	for {
		g, storeCtx := errgroup.WithContext(ctx)
		for i, f := range p.Files {
			if time.Since(storedAt[i]) >= interval {
				g.Go(func() error {
					defer func() { storedAt[i] = time.Now() }()
					return s.put(storeCtx, f)
				})
			}
		}
		if err := g.Wait(); err != nil {
			s.kill(ctx, err)
			return
		}
		oldest := slices.MinFunc(append(storedAt, time.Now()), time.Time.Compare)
		s.updateState(func() { p.storedAt, s.problem = oldest, "" })
		if retry.Sleep(ctx, time.Until(oldest.Add(interval))) != nil {
			return
		}
	}
}

func (s *streamMember) put(ctx context.Context, b slicechan.BlobFile) error {
	f, err := os.Open(s.file(b.RequestID))
	if err != nil {
		return err
	}
	defer f.Close()
	return s.runner.Blobs.PutTemporary(ctx, s.Log(), s.herd, f, b.Digest, b.Size, s.reportStall)
}

func (s *streamMember) reportStall(cause error) {
	s.updateState(func() { s.problem = workload.WithHint(cause) })
}

// updateState applies a change under the lock, and schedules the new state to be sent to the leader.
func (s *streamMember) updateState(change func()) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	change()
	s.runner.checkpoints.markChanged(s)
}

func (s *streamMember) handleFileRequest(req slicechan.FileRequest) {
	s.stateMu.Lock()
	known, tooMany := s.fileRequests[req.ID], len(s.fileRequests) >= maxFileRequests
	if !tooMany {
		s.fileRequests[req.ID] = true
	}
	s.stateMu.Unlock()
	if known {
		return
	}
	if tooMany {
		s.kill(s.serveCtx, errors.New("the slice requested too many files"))
		return
	}
	s.wg.Go(func() {
		f, err := s.open(s.serveCtx, req)
		resp := &slicechan.FileResponse{ID: req.ID}
		if err != nil {
			resp.Fail = slicechan.FailWith(err)
		} else {
			defer f.Close()
		}
		if s.serveCtx.Err() == nil { // If this agent is shutting down, the next agent responds instead.
			s.send(slicechan.Down{FileResponse: resp}, f)
		}
	})
}

func (s *streamMember) open(ctx context.Context, req slicechan.FileRequest) (*os.File, error) {
	name := s.file(req.ID)
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil || !req.Start && req.Blob == nil {
		return f, err
	}
	defer s.updateState(func() { delete(s.fileRequests, req.ID) })
	if err = os.Remove(name); err == nil && req.Start {
		err = s.writeStart(ctx, f)
	} else if err == nil {
		err = s.download(ctx, *req.Blob, f)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (s *streamMember) writeStart(ctx context.Context, w io.Writer) error {
	s.updateState(func() { s.starting = true })
	select {
	case <-s.hasStart:
		_, err := w.Write(s.start)
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *streamMember) download(ctx context.Context, b checkpoint.Blob, w io.Writer) error {
	sum := sha256.New()
	run, _, _ := s.Key()
	req := &apiv1.DownloadBlobRequest{Digest: b.Digest, Run: run}
	if err := s.runner.Blobs.Fetch(ctx, s.Log(), req, io.MultiWriter(w, sum), s.reportStall); err != nil {
		return err
	}
	s.updateState(func() { s.problem = "" })
	if blobdir.Digest(sum) != b.Digest {
		req.Offset = 0
		if err := s.runner.Blobs.Fetch(cache.AfterMismatch(ctx), s.Log(), req, io.Discard, s.reportStall); err != nil {
			return err // The control node has found the damage too, and knows its place.
		}
		return errs.E(errs.Corrupt, "fetch blob", "%s is corrupt", b.Digest)
	}
	return nil
}
