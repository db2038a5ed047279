package barn

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	// compareInterval applies while nobody asks for a comparison.
	compareInterval = 5 * time.Minute
	// hashPause is multiplied by the duration of a hash to give the pause after it, which bounds the cost at 1% of a core.
	hashPause = 100
)

// Comparison is the result of comparing the replicas that respond.
type Comparison struct {
	// Differing has the IDs of the replicas whose state differs from that of a majority of the voters. They rebuild
	// themselves.
	Differing []string
	// Undecided is set if no majority agrees. Differing is then relative to the leader, and nothing is rebuilt.
	Undecided bool

	hashes map[string]stateHash // of Differing
}

// Compare compares the replicas. It returns the previous result if that is very recent, if the state has not changed, or
// if there is no new one before ctx ends. It finds nothing on a follower.
func (b *Barn) Compare(ctx context.Context) Comparison {
	return b.compare(ctx, b.hash.Load().Index != b.fsm.published.Load().index)
}

// VerifyState returns an error if this leader's state may be wrong, and so must not be backed up.
func (b *Barn) VerifyState(ctx context.Context) error {
	const op = "compare replicas"
	switch c := b.Compare(ctx); {
	case c.Undecided:
		return errs.E(errs.Corrupt, op, "the states of the control nodes differ").WithHint("run `runink doctor`; `runink cluster snapshot --stale` saves one node's state")
	case slices.Contains(c.Differing, b.id):
		return errs.E(errs.Unavailable, op, "%w", ErrDamaged).WithHint("try again; another control node takes over")
	}
	return nil
}

func (b *Barn) compare(ctx context.Context, wanted bool) Comparison {
	if !b.IsLeader() || len(b.Members()) < 2 {
		return Comparison{}
	}
	if err := b.refreshHashes(ctx, wanted); err != nil {
		b.log.Debug("the replicas have no new hashes", "err", err)
	}
	return b.compareHashes()
}

func (b *Barn) refreshHashes(ctx context.Context, wanted bool) error {
	select {
	case b.comparing <- struct{}{}:
		defer func() { <-b.comparing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !b.isHashDue(wanted) {
		return nil
	}
	if _, err := b.Propose(ctx, Command{Kind: cmdHash, Version: 1, Essential: true}); err != nil {
		return err
	}
	return b.awaitHashes(ctx)
}

func (b *Barn) isHashDue(wanted bool) bool {
	own := b.hash.Load()
	if own.Index != b.fsm.hashIndex.Load() { // The previous one is still being computed.
		return false
	}
	age := time.Since(own.finished)
	// A replica without a hash has just loaded its state from the disk.
	restarted := slices.ContainsFunc(b.Replicas(), func(r Replica) bool { return r.Responsive && r.hash.Index == 0 && r.LastLog >= own.Index })
	return age >= hashPause*own.took && (wanted || restarted || age > compareInterval)
}

// awaitHashes waits for this replica's hash, and a limited time for the others. A late one counts when it arrives.
func (b *Barn) awaitHashes(ctx context.Context) error {
	for index := b.fsm.hashIndex.Load(); ; {
		own := b.hash.Load()
		missing := slices.ContainsFunc(b.Replicas(), func(r Replica) bool { return r.Responsive && r.hash.Index < index })
		if !missing || own.Index >= index && time.Since(own.finished) > own.took+b.scale.Apply(heartbeatTimeout) {
			return nil
		}
		if err := retry.Sleep(ctx, b.scale.Apply(commitTimeout)); err != nil {
			return err
		}
	}
}

// compareHashes gives no vote to a fresh copy of the leader's state, which would confirm the leader's own damage.
func (b *Barn) compareHashes() Comparison {
	replicas, own := b.Replicas(), b.hash.Load().stateHash
	hashes, votes, voters := map[string]stateHash{}, map[stateHash]int{}, 0
	for _, r := range replicas {
		if r.Responsive && r.hash.Index == own.Index {
			hashes[r.ID] = r.hash
		}
		if r.Voter {
			voters++
		}
		if _, isCopy := b.acks.copies.Load(r.ID); r.Voter && !isCopy {
			votes[hashes[r.ID]]++
		}
	}
	right, decided := own, false
	for _, hash := range hashes {
		if votes[hash] > voters/2 {
			right, decided = hash, true
		}
	}
	compared := len(hashes)
	maps.DeleteFunc(hashes, func(_ string, hash stateHash) bool { return hash == right })
	if len(hashes) == 0 && own.Index > 0 && (decided || compared >= voters) {
		b.acks.copies.Clear()
	}
	return Comparison{Differing: slices.Sorted(maps.Keys(hashes)), Undecided: !decided && len(hashes) > 0, hashes: hashes}
}

// compareLoop does the leader's part of the comparisons, until ctx is cancelled.
func (b *Barn) compareLoop(ctx context.Context) {
	var ordered map[string]stateHash
	for retry.Sleep(ctx, b.scale.Apply(heartbeatTimeout)) == nil {
		c := b.compare(ctx, false)
		if len(c.Differing) == 0 || c.Undecided || maps.Equal(c.hashes, ordered) {
			continue
		}
		b.log.Error("replicas differ from the majority, and are rebuilt", "replicas", c.Differing)
		if err := b.orderRebuild(ctx, Command{Principal: "cluster"}, c.hashes); err != nil {
			b.log.Warn("cannot order the rebuild", "err", err)
			continue
		}
		ordered = c.hashes
	}
}

func (b *Barn) orderRebuild(ctx context.Context, c Command, wrong map[string]stateHash) (err error) {
	c.Kind, c.Version, c.Time, c.Essential = cmdRebuild, 1, time.Now(), true
	if c.Payload, err = json.Marshal(wrong); err != nil {
		return err
	}
	_, err = b.Propose(ctx, c)
	return err
}

// Rebuild settles an undecided comparison: the replica with the given ID discards its state and copies the leader's.
//
// Errors: errs.Conflict if the replica does not differ, or the others are no majority; those of Propose.
func (b *Barn) Rebuild(ctx context.Context, id, principal, requestID string) error {
	const op = "rebuild replica"
	b.ordering.Lock()
	defer b.ordering.Unlock()
	if _, same, done := (View{b.fsm.published.Load()}).StoredResult(ctx, cmdRebuild, principal, requestID); done && same {
		return nil
	}
	hash, differs := b.Compare(ctx).hashes[id]
	if !differs {
		return errs.E(errs.Conflict, op, "the node's state is not known to differ from the leader's").WithHint("see `runink doctor`; nothing was changed")
	}
	if !HasQuorumWithout(b.Replicas(), id) {
		return errs.E(errs.Conflict, op, "the other control nodes are no majority without this one").
			WithHint("wait until the previous rebuild has finished, or start or add another control node")
	}
	return b.orderRebuild(ctx, Command{Principal: principal, RequestID: requestID}, map[string]stateHash{id: hash})
}
