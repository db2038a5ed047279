package agent

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/slice/keeper"
)

// maxFrozen is how long a batch slice waits for a leader. It is limited because the slice may hold a snapshot or locks
// in a source database.
const maxFrozen = time.Hour

// fencePolicy returns what the keeper does with a slice when the node's lease ends. Streams, publishers and listers
// are killed, because they hold replication slots and transactions that their replacements need.
func fencePolicy(assignment *apiv1.SliceAssignment) fence.Policy {
	switch outage := assignment.Outage; {
	case outage.GetFenced():
		return fence.Policy{Grace: time.Duration(outage.GraceMs) * time.Millisecond}
	case outage != nil:
		return fence.Policy{Grace: fence.Never}
	case assignment.Job || assignment.Stream || assignment.Publish != "" || assignment.List != "":
		return fence.Policy{}
	}
	return fence.Policy{Grace: maxFrozen, Freeze: true}
}

// thaw lets the frozen slices of a desired state continue. Both that state and the current lease must come from this
// session. The leader ends a session before it replaces the node's slices, so together they prove that the slices'
// epochs are still current.
func (s *session) thaw(ctx context.Context, d *apiv1.DesiredState) error {
	var ids []string
	for _, assignment := range d.GetSlices() {
		if fencePolicy(assignment).Freeze {
			ids = append(ids, idOf(assignment.Key))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return s.a.cfg.Keeper.Thaw(ctx, ids)
}

func idOf(k *apiv1.SliceKey) string { return keeper.Key(k.Run, k.Slice, k.Epoch) }

// killSuperseded kills the attempts that the cluster has given up, and waits up to timeout for them to end. They get
// no SIGTERM, because a job that saved its work now would overwrite the files of its replacement.
func (a *Agent) killSuperseded(ctx context.Context, timeout time.Duration, isSuperseded func(id string) bool) {
	const reason = "the cluster gave up the attempt while its node was silent"
	killed := a.unfinishedAttempts(func(t *attempt) bool { return isSuperseded(t.id) })
	for _, t := range killed {
		t.superseded.Store(true)
		t.drop(ctx, reason)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, t := range killed {
		select {
		case <-t.done:
		case <-ctx.Done():
		}
	}
}

// checkSuperseded returns an error while a superseded attempt holds resources that the leader considers free.
func (a *Agent) checkSuperseded() error {
	if len(a.unfinishedAttempts((*attempt).Superseded)) > 0 {
		return errors.New("an attempt that was given up during an outage has not ended yet")
	}
	return nil
}

// isGivenUp reports whether a session failed because the cluster has given up all attempts on this machine. That is
// so if another boot has the node's identity, or if the node was removed.
func (a *Agent) isGivenUp(ctx context.Context, sessionErr error) bool {
	if !errors.Is(sessionErr, errs.Unauthenticated) {
		return isFencedBy(sessionErr, "boot_id")
	}
	if a.cfg.IsRevoked == nil || len(a.unfinishedAttempts(func(t *attempt) bool { return !t.Superseded() })) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.TimeScale.Apply(minWelcomeTimeout))
	defer cancel()
	revoked, err := a.cfg.IsRevoked(ctx)
	if err != nil {
		a.cfg.Log.Warn("cannot determine whether this node was removed", "err", err)
	}
	return revoked
}

// withAge returns a status that says how long ago its slice exited. The leader needs no synchronized clocks for that.
func withAge(st *apiv1.SliceStatus) *apiv1.SliceStatus {
	if st.Ended == nil {
		return st
	}
	st = proto.CloneOf(st)
	st.EndedAgoMs = time.Since(st.Ended.AsTime()).Milliseconds()
	return st
}
