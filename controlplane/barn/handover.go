package barn

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/retry"
)

// Every write passes through the leader's disk, so one bad disk could stop a group that has a healthy majority. A
// leader whose disk is nearly full or slow therefore hands over, and such a follower lets the others campaign first.
//
// The successor's disk must be better by a wide margin. The leadership then stays in place if all disks are alike,
// which is likely, because they store the same data.
const (
	handOverInterval = freeSpaceInterval / 2
	// handOverChecks is the number of checks in a row that must find a bad disk before each attempt. They take longer
	// than freeSpaceInterval, so that the followers have measured their disks too.
	handOverChecks = 4
	// campaignDelay is long enough for the other followers to notice the loss of the leader, and for a second round of
	// their election. It must end, because this replica may be the only one left that has all committed entries.
	campaignDelay = 5 * heartbeatTimeout
	// slowFactor divides Config.DiskTimeout to give the limit for a slow append. The successor of a slow leader must
	// also be this many times faster.
	slowFactor = 4
)

// isNearlyFull becomes true before commands are rejected, because the blob store stops accepting files earlier.
func (b *Barn) isNearlyFull(free uint64) bool { return free < b.Reserve()+2*b.reserve }

func (b *Barn) isSlow(appendTime time.Duration) bool { return appendTime > b.diskTimeout/slowFactor }

func (b *Barn) hasBadDisk() bool {
	d := b.DiskHealth()
	return d.NearlyFull || d.Slow
}

func (b *Barn) hasGoodDisk(r Replica) bool {
	return !b.isNearlyFull(r.free) && !b.isSlow(r.slowestAppend)
}

// isMuchBetter compares a follower's disk with this replica's bad one. A slow disk is better than a full one.
func (b *Barn) isMuchBetter(r Replica) bool {
	if free := b.freeBytes.Load(); b.isNearlyFull(free) {
		return r.free > 2*free+b.Reserve() && r.slowestAppend < b.diskTimeout
	}
	median, _ := b.store.appendTimes()
	return !b.isNearlyFull(r.free) && r.slowestAppend < median/slowFactor
}

// findFollower returns the ID of the responsive voter with the longest log among those that match, or "".
func (b *Barn) findFollower(match func(Replica) bool) (id string) {
	var longest uint64
	for _, r := range b.Replicas() {
		if r.ID != b.id && r.Voter && r.Responsive && r.LastLog > longest && match(r) {
			id, longest = r.ID, r.LastLog
		}
	}
	return id
}

// handOverLoop transfers the leadership whenever this replica's disk is bad and another is much better, until ctx is
// cancelled.
func (b *Barn) handOverLoop(ctx context.Context) {
	for checks := 0; ; {
		committed := b.raft.CommitIndex()
		if retry.Sleep(ctx, handOverInterval) != nil {
			return
		}
		if b.raft.State() != raft.Leader || !b.hasBadDisk() {
			checks = 0
			continue
		}
		if checks++; checks < handOverChecks {
			continue
		}
		b.refreshFreeSpace() // space may have been freed on all disks since the last check
		successor := b.findFollower(func(r Replica) bool { return r.LastLog >= committed && b.isMuchBetter(r) })
		if successor == "" || !b.hasBadDisk() {
			continue
		}
		own := b.report()
		b.log.Warn("disk is nearly full or slow; handing over the leadership", "to", successor, "free", own.free, "waited", own.slowestAppend)
		if err := b.TransferLeadership(ctx, successor); err != nil {
			b.log.Warn("cannot hand over the leadership", "to", successor, "err", err)
		}
		checks = 0
	}
}

// reportingTransport adds this replica's report to its responses, and delays its campaigns while its disk is bad.
type reportingTransport struct {
	*ackTransport
	b             *Barn
	lastHeartbeat atomic.Pointer[time.Time] // or when the replica started
}

func newReportingTransport(b *Barn) *reportingTransport {
	t := &reportingTransport{ackTransport: b.acks, b: b}
	t.lastHeartbeat.Store(new(time.Now()))
	return t
}

// SetHeartbeatHandler implements raft.Transport.
func (t *reportingTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.ackTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.lastHeartbeat.Store(new(time.Now()))
		responses := make(chan raft.RPCResponse, 1)
		handle(raft.RPC{Command: rpc.Command, RespChan: responses})
		select {
		case r := <-responses:
			if resp, ok := r.Response.(*raft.AppendEntriesResponse); ok {
				resp.Addr = t.b.report().encode()
			}
			rpc.Respond(r.Response, r.Error)
		default: // Raft has shut down
		}
	})
}

// RequestPreVote implements raft.WithPreVote.
func (t *reportingTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.b.rebuild.Load() != nil {
		return errRebuilding
	}
	if t.b.hasBadDisk() && time.Since(*t.lastHeartbeat.Load()) < t.b.scale.Apply(campaignDelay) {
		return errors.New("this replica's disk is nearly full or slow, so the others campaign first")
	}
	return t.ackTransport.RequestPreVote(id, target, args, resp)
}
