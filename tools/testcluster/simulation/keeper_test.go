package simulation

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/slice/keeper"
)

// simKeeper is the keeper and the kernel of one boot of a worker. It keeps the invariants of package keeper.
type simKeeper struct {
	c         *cluster
	node      string
	bootID    string
	booted    time.Time
	clockRate float64
	killTime  time.Duration // how long a killed slice takes to die

	mu        sync.Mutex
	slices    map[string]*simSlice
	minEpochs map[[2]string]uint64 // by run and slice
	deadline  time.Duration
	deadman   *time.Timer
}

func newKeeper(c *cluster, node string) *simKeeper {
	timing := runs.DefaultTiming(1)
	k := &simKeeper{
		c: c, node: node, bootID: fmt.Sprint("boot-", c.random.Uint32()), booted: time.Now().Add(-time.Second),
		// The extremes that the leases allow are the most likely to show a fault.
		clockRate: pick(c.random, []float64{1 / (1 + timing.Drift), 1, 1 + timing.Drift}),
		killTime:  pick(c.random, []time.Duration{0, 100 * time.Millisecond, timing.Kill - time.Millisecond}),
		slices:    map[string]*simSlice{}, minEpochs: map[[2]string]uint64{},
	}
	k.deadman = time.AfterFunc(time.Hour, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.applyPolicies()
	})
	return k
}

func (k *simKeeper) hasLease() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.Boottime() < k.deadline
}

// crash kills all slices, and forgets the lease.
func (k *simKeeper) crash() {
	k.c.oracle.nodeWasSilent(fence.Never)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.deadline = 0
	for _, s := range k.slices {
		s.kill(keeper.ReasonLost, "")
	}
}

// applyPolicies freezes and kills the slices that are due, and sets the timer for the next one.
func (k *simKeeper) applyPolicies() {
	next := fence.Never
	for _, s := range k.slices {
		action, _, until := s.spec.Fence.At(k.deadline, k.Boottime())
		next = min(next, until)
		switch action {
		case fence.Freeze:
			s.setFrozen(true)
		case fence.Kill:
			s.kill(keeper.ReasonFenced, "the node's lease expired")
		}
	}
	if next != fence.Never {
		k.deadman.Reset(k.until(next))
	}
}

// admit returns the error with which the keeper refuses a launch, or nil.
func (k *simKeeper) admit(spec *keeper.LaunchSpec) error {
	if k.minEpochs[[2]string{spec.Run, spec.Slice}] > spec.Epoch {
		return errs.E(errs.Fenced, "launch", "epoch %d of the slice is stale", spec.Epoch).WithField(keeper.FieldEpoch)
	}
	for _, other := range k.slices {
		if other.spec.Run == spec.Run && other.spec.Slice == spec.Slice && other.exit == nil {
			return errs.E(errs.Conflict, "launch", "%s is still running", other.spec.ID)
		}
		if other.spec.Net != nil && spec.Net != nil && other.spec.Net.Address == spec.Net.Address {
			return errs.E(errs.Conflict, "launch", "%s is already using address %s", other.spec.ID, spec.Net.Address)
		}
	}
	if k.Boottime() >= k.deadline {
		return errs.E(errs.Fenced, "launch", "the node's lease has expired or was never granted")
	}
	return nil
}

func (k *simKeeper) raiseMinEpoch(spec *keeper.LaunchSpec, epoch uint64) {
	key := [2]string{spec.Run, spec.Slice}
	k.minEpochs[key] = max(k.minEpochs[key], epoch)
}

// keeperClient implements agent.Keeper for one agent process. Once that process is killed, its calls have no effect.
type keeperClient struct {
	*simKeeper
	process context.Context
}

func (k keeperClient) call(ctx context.Context, f func() error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.process.Err() != nil || ctx.Err() != nil {
		return errs.E(errs.Unavailable, "keeper", "%w", context.Canceled)
	}
	return f()
}

func (k keeperClient) callOn(ctx context.Context, id string, f func(*simSlice)) error {
	return k.call(ctx, func() error {
		if k.slices[id] == nil {
			return errs.E(errs.NotFound, "keeper", "no slice %s", id)
		}
		f(k.slices[id])
		return nil
	})
}

func (k keeperClient) Capabilities(ctx context.Context) (caps *keeper.Capabilities, err error) {
	err = k.call(ctx, func() error {
		caps = &keeper.Capabilities{Boot: k.bootID, Slices: len(k.slices), Deadline: k.deadline, Policies: true}
		return nil
	})
	return caps, err
}

func (k keeperClient) SetDeadline(ctx context.Context, t time.Duration) (inEffect time.Duration, err error) {
	err = k.call(ctx, func() error {
		k.applyPolicies()
		if k.deadline > 0 {
			k.c.oracle.nodeWasSilent(k.Boottime() - k.deadline + runs.DefaultTiming(1).Lease)
		}
		k.deadline = max(k.deadline, t)
		k.deadman.Reset(k.until(k.deadline))
		inEffect = k.deadline
		return nil
	})
	return inEffect, err
}

func (k keeperClient) Thaw(ctx context.Context, ids []string) error {
	return k.call(ctx, func() error {
		for _, id := range ids {
			if s := k.slices[id]; s != nil && k.Boottime() < k.deadline {
				s.setFrozen(false)
			}
		}
		return nil
	})
}

func (k keeperClient) Launch(ctx context.Context, spec *keeper.LaunchSpec, files []*os.File) (*keeper.Handle, error) {
	h := &keeper.Handle{}
	return h, k.call(ctx, func() error {
		if k.slices[spec.ID] != nil {
			h.Existing = true
			return nil
		}
		if err := k.admit(spec); err != nil {
			return err
		}
		k.raiseMinEpoch(spec, spec.Epoch)
		return k.startSlice(spec, files)
	})
}

func (k keeperClient) List(ctx context.Context) (all []keeper.Slice, err error) {
	err = k.call(ctx, func() error {
		for _, id := range slices.Sorted(maps.Keys(k.slices)) {
			all = append(all, *k.slices[id].describe())
		}
		return nil
	})
	return all, err
}

func (k keeperClient) Get(ctx context.Context, id string) (found *keeper.Slice, err error) {
	err = k.callOn(ctx, id, func(s *simSlice) { found = s.describe() })
	return found, err
}

func (k keeperClient) Attach(ctx context.Context, id string) (*keeper.Attachment, error) {
	var ends keeper.Attachment
	if err := k.callOn(ctx, id, func(s *simSlice) { ends = s.nodeEnds }); err != nil {
		return nil, err
	}
	files, err := duplicate(ends.Channel, ends.Stdout, ends.Stderr)
	if err != nil {
		return nil, err
	}
	return &keeper.Attachment{Channel: files[0], Stdout: files[1], Stderr: files[2]}, nil
}

func (k keeperClient) Signal(ctx context.Context, id string, sig syscall.Signal) error {
	return k.callOn(ctx, id, func(s *simSlice) { s.signal.Store(int32(sig)) })
}

func (k keeperClient) SetCPU(ctx context.Context, id string, _ int64) error {
	return k.callOn(ctx, id, func(*simSlice) {})
}

func (k keeperClient) Kill(ctx context.Context, id, reason string) error {
	return k.callOn(ctx, id, func(s *simSlice) { s.kill(keeper.ReasonKilled, reason) })
}

func (k keeperClient) Ack(ctx context.Context, id string) error {
	return k.call(ctx, func() error {
		s := k.slices[id]
		if s == nil {
			return nil
		}
		if s.exit == nil {
			return errs.E(errs.Conflict, "acknowledge", "%s is still running", id)
		}
		s.nodeEnds.Close()
		delete(k.slices, id)
		k.raiseMinEpoch(s.spec, s.spec.Epoch+1)
		return nil
	})
}
