package barn

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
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

// diskReport describes a follower's disk. It travels in the Addr field of the response to a heartbeat, which Raft
// does not read.
type diskReport struct {
	free          uint64
	slowestAppend time.Duration
}

const diskReportMagic = "\x00disk"

func (r diskReport) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(diskReportMagic), r.free), uint64(r.slowestAppend))
}

// decodeDiskReport assumes a good disk if there is no report, as from release 0.4. Such a replica never hands back.
func decodeDiskReport(data []byte) diskReport {
	data, ok := bytes.CutPrefix(data, []byte(diskReportMagic))
	if !ok || len(data) < 16 {
		return diskReport{free: math.MaxUint64}
	}
	return diskReport{binary.BigEndian.Uint64(data), time.Duration(binary.BigEndian.Uint64(data[8:]))}
}

func (b *Barn) reportDisk() diskReport {
	_, slowest := b.store.appendTimes()
	return diskReport{b.freeBytes.Load(), slowest}
}

// isNearlyFull becomes true before commands are rejected, because the blob store stops accepting files earlier.
func (b *Barn) isNearlyFull(free uint64) bool { return free < b.Reserve()+2*b.reserve }

func (b *Barn) isSlow(appendTime time.Duration) bool { return appendTime > b.diskTimeout/slowFactor }

func (b *Barn) isGood(r diskReport) bool {
	return !b.isNearlyFull(r.free) && !b.isSlow(r.slowestAppend)
}

// hasBadDisk ignores a single slow append, which is not worth an election.
func (b *Barn) hasBadDisk() bool {
	median, _ := b.store.appendTimes()
	return b.isNearlyFull(b.freeBytes.Load()) || b.isSlow(median)
}

// isMuchBetter compares a follower's disk with this replica's bad one. A slow disk is better than a full one.
func (b *Barn) isMuchBetter(r diskReport) bool {
	if free := b.freeBytes.Load(); b.isNearlyFull(free) {
		return r.free > 2*free+b.Reserve() && r.slowestAppend < b.diskTimeout
	}
	median, _ := b.store.appendTimes()
	return !b.isNearlyFull(r.free) && r.slowestAppend < median/slowFactor
}

// findFollower returns the ID of the responsive voter with the longest log among those that match, or "".
func (b *Barn) findFollower(match func(ack) bool) (id string) {
	var longest uint64
	for _, m := range b.Members() {
		a, _ := b.acks.latest(raft.ServerID(m.ID), b.raft.CurrentTerm())
		if m.Voter && a.lastLog > longest && time.Since(a.sent) < b.scale.Apply(heartbeatTimeout) && match(a) {
			id, longest = m.ID, a.lastLog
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
		successor := b.findFollower(func(a ack) bool { return a.lastLog >= committed && b.isMuchBetter(a.disk) })
		if successor == "" || !b.hasBadDisk() {
			continue
		}
		own := b.reportDisk()
		b.log.Warn("disk is nearly full or slow; handing over the leadership", "to", successor, "free", own.free, "waited", own.slowestAppend)
		if err := b.TransferLeadership(ctx, successor); err != nil {
			b.log.Warn("cannot hand over the leadership", "to", successor, "err", err)
		}
		checks = 0
	}
}

// reportingTransport adds this replica's diskReport to its responses, and delays its campaigns while its disk is bad.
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
				resp.Addr = t.b.reportDisk().encode()
			}
			rpc.Respond(r.Response, r.Error)
		default: // Raft has shut down
		}
	})
}

// RequestPreVote implements raft.WithPreVote.
func (t *reportingTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.b.hasBadDisk() && time.Since(*t.lastHeartbeat.Load()) < t.b.scale.Apply(campaignDelay) {
		return errors.New("this replica's disk is nearly full or slow, so the others campaign first")
	}
	return t.ackTransport.RequestPreVote(id, target, args, resp)
}
