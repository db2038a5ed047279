package pipeline

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/slice/keeper"
)

// checkpointStream manages the node's single StreamService.Attend call, which is open as long as the node runs
// slices of streaming runs.
type checkpointStream struct {
	mu      sync.Mutex
	slices  map[string]*streamMember // by idOf
	changed map[string]*streamMember
	wake    chan struct{}
	cancel  context.CancelFunc
}

func idOf(k *apiv1.SliceKey) string { return keeper.Key(k.GetRun(), k.GetSlice(), k.GetEpoch()) }

// register adds a slice to the stream until leave is called.
func (cs *checkpointStream) register(s *streamMember) (leave func()) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.slices) == 0 {
		ctx, cancel := context.WithCancel(s.node.Context())
		wake := make(chan struct{}, 1)
		cs.slices, cs.changed, cs.wake, cs.cancel = map[string]*streamMember{}, map[string]*streamMember{}, wake, cancel
		s.node.Go(func() { cs.run(ctx, s.node, s.runner.Log, wake) })
	}
	cs.slices[idOf(s.key)], cs.changed[idOf(s.key)] = s, s
	wake.Up(cs.wake)
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		delete(cs.changed, idOf(s.key))
		delete(cs.slices, idOf(s.key))
		if len(cs.slices) == 0 {
			cs.cancel()
		}
	}
}

// markChanged schedules the slice's state to be sent to the leader.
func (cs *checkpointStream) markChanged(s *streamMember) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.slices[idOf(s.key)] == s {
		cs.changed[idOf(s.key)] = s
		wake.Up(cs.wake)
	}
}

func (cs *checkpointStream) run(ctx context.Context, node workload.Node, log *slog.Logger, wake chan struct{}) {
	b := retry.Jittered(node.Scaled(20*time.Millisecond), node.Scaled(time.Second))
	for {
		began := time.Now()
		err := cs.runOnce(ctx, apiv1.NewStreamServiceClient(node.API()), wake)
		if time.Since(began) > node.Scaled(time.Second) {
			b.Reset()
		}
		if b.Wait(ctx) != nil {
			return
		}
		log.Debug("checkpoints are waiting for a leader", "err", err)
	}
}

func (cs *checkpointStream) runOnce(ctx context.Context, api apiv1.StreamServiceClient, wake chan struct{}) error {
	g, ctx := errgroup.WithContext(ctx)
	stream, err := api.Attend(ctx)
	if err != nil {
		return err
	}
	g.Go(func() error {
		for all := true; ; all = false {
			for _, s := range cs.takeChanged(ctx, all) {
				state, err := s.snapshot()
				if err == nil {
					err = stream.Send(state)
				}
				if errors.Is(err, io.EOF) {
					return nil // Recv returns the actual error.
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
			cs.mu.Lock()
			s := cs.slices[idOf(order.Key)]
			cs.mu.Unlock()
			if s != nil {
				s.handleOrder(order)
			}
		}
	})
	return g.Wait()
}

// takeChanged returns the slices whose state has changed, or every slice if all is set.
func (cs *checkpointStream) takeChanged(ctx context.Context, all bool) map[string]*streamMember {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if ctx.Err() != nil { // This call has ended, so leave the changes for the next call.
		return nil
	}
	taken := cs.changed
	cs.changed = map[string]*streamMember{}
	if all {
		return maps.Clone(cs.slices)
	}
	return taken
}

// snapshot returns the slice's complete state, as reported to the leader.
func (s *streamMember) snapshot() (*apiv1.SliceNews, error) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	n := &apiv1.SliceNews{Key: s.key, WantsStart: s.starting && s.start == nil, Problem: s.problem}
	var encodeErrs [3]error
	n.Status, encodeErrs[0] = checkpoint.Encode(s.status)
	if p := s.pending; p != nil && !p.storedAt.IsZero() {
		n.Report, encodeErrs[1] = checkpoint.Encode(p.Report)
		n.Receipt, encodeErrs[2] = checkpoint.Encode(p.Receipt)
		n.Age, n.Stored = durationpb.New(time.Since(p.storedAt)), map[string]int64{}
		for _, f := range p.Files {
			n.Stored[f.Digest] = f.Size
		}
	}
	return n, errors.Join(encodeErrs[:]...)
}
