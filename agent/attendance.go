package agent

import (
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/slice/keeper"
)

// attendance is the node's one call of StreamService.Attend, which is open while the node has slices of endless runs.
type attendance struct {
	mu      sync.Mutex
	slices  map[string]*streamSlice // by id
	changed map[string]*streamSlice
	wake    chan struct{}
	end     context.CancelFunc
}

// join has a slice served until leave is called.
func (at *attendance) join(s *streamSlice) (leave func()) {
	at.mu.Lock()
	defer at.mu.Unlock()
	if len(at.slices) == 0 {
		ctx, end := context.WithCancel(s.a.life)
		wake := make(chan struct{}, 1)
		at.slices, at.changed, at.wake, at.end = map[string]*streamSlice{}, map[string]*streamSlice{}, wake, end
		s.a.wg.Go(func() { at.keep(ctx, s.a, wake) })
	}
	at.slices[s.id], at.changed[s.id] = s, s
	signal(at.wake)
	return func() {
		at.mu.Lock()
		defer at.mu.Unlock()
		delete(at.changed, s.id)
		if delete(at.slices, s.id); len(at.slices) == 0 {
			at.end()
		}
	}
}

// tell has the news of a slice sent.
func (at *attendance) tell(s *streamSlice) {
	at.mu.Lock()
	defer at.mu.Unlock()
	if at.slices[s.id] == s {
		at.changed[s.id] = s
		signal(at.wake)
	}
}

func (at *attendance) keep(ctx context.Context, a *Agent, wake chan struct{}) {
	b := newBackoff(a.scaled(20*time.Millisecond), a.scaled(time.Second))
	for {
		began := time.Now()
		err := at.call(ctx, apiv1.NewStreamServiceClient(a.cfg.API), wake)
		if time.Since(began) > a.scaled(time.Second) {
			b.reset()
		}
		if b.wait(ctx) != nil {
			return
		}
		a.cfg.Log.Debug("checkpoints wait for a leader", "err", err)
	}
}

func (at *attendance) call(ctx context.Context, api apiv1.StreamServiceClient, wake chan struct{}) error {
	g, ctx := errgroup.WithContext(ctx)
	stream, err := api.Attend(ctx)
	if err != nil {
		return err
	}
	g.Go(func() error {
		for all := true; ; all = false {
			for _, s := range at.take(ctx, all) {
				news, err := s.whole()
				if err == nil {
					err = stream.Send(news)
				}
				if errors.Is(err, io.EOF) {
					return nil // Recv has the cause.
				} else if err != nil {
					return err
				}
			}
			select {
			case <-wake:
			case <-ctx.Done():
				return nil
			}
		}
	})
	g.Go(func() error {
		for {
			order, err := stream.Recv()
			if err != nil {
				return err
			}
			at.mu.Lock()
			s := at.slices[keeper.Key(order.Key.GetRun(), order.Key.GetSlice(), order.Key.GetEpoch())]
			if at.mu.Unlock(); s != nil {
				s.obey(order)
			}
		}
	})
	return g.Wait()
}

// take returns the slices that have news, or all.
func (at *attendance) take(ctx context.Context, all bool) map[string]*streamSlice {
	at.mu.Lock()
	defer at.mu.Unlock()
	if ctx.Err() != nil { // They may be those of the next call.
		return nil
	}
	taken := at.changed
	if at.changed = map[string]*streamSlice{}; all {
		return maps.Clone(at.slices)
	}
	return taken
}

// whole returns all that the leader is to know of the slice.
func (s *streamSlice) whole() (*apiv1.SliceNews, error) {
	s.news.Lock()
	defer s.news.Unlock()
	run, slice, epoch := s.key()
	n := &apiv1.SliceNews{Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}, WantsStart: s.starting && s.start == nil, Problem: s.problem}
	var failed [3]error
	n.Status, failed[0] = checkpoint.Encode(s.status)
	if p := s.pending; p != nil && !p.stored.IsZero() {
		n.Report, failed[1] = checkpoint.Encode(p.Report)
		n.Receipt, failed[2] = checkpoint.Encode(p.Receipt)
		n.Age, n.Stored = durationpb.New(time.Since(p.stored)), map[string]int64{}
		for _, f := range p.Files {
			n.Stored[f.Digest] = f.Size
		}
	}
	return n, errors.Join(failed[:]...)
}
