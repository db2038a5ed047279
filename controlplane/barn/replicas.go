package barn

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// report describes a follower. It travels in the Addr field of the response to a heartbeat, which Raft does not read.
type report struct {
	free          uint64
	slowestAppend time.Duration
	hash          stateHash
}

const reportMagic = "\x00disk"

func (r report) encode() []byte {
	data := []byte(reportMagic)
	for _, field := range []uint64{r.free, uint64(r.slowestAppend), r.hash.Index, uint64(r.hash.Sum)} {
		data = binary.BigEndian.AppendUint64(data, field)
	}
	return data
}

// decodeReport assumes a good disk if there is no report.
func decodeReport(data []byte) report {
	data, ok := bytes.CutPrefix(data, []byte(reportMagic))
	if !ok || len(data) < 4*8 {
		return report{free: math.MaxUint64}
	}
	field := func(i int) uint64 { return binary.BigEndian.Uint64(data[8*i:]) }
	return report{field(0), time.Duration(field(1)), stateHash{field(2), uint32(field(3))}}
}

func (b *Barn) report() report {
	_, slowest := b.store.appendTimes()
	return report{b.freeBytes.Load(), slowest, b.hash.Load().stateHash}
}

// Replica is a member as the leader sees it. The other fields are current only if it is Responsive.
type Replica struct {
	Member
	Responsive bool
	LastLog    uint64 // as Raft counts

	report
	awaitsRebuild bool // It may still respond, but is about to lose its vote.
}

// Replicas returns what this replica, which should be the leader, knows of each member.
func (b *Barn) Replicas() (all []Replica) {
	for _, m := range b.Members() {
		a, _ := b.acks.latest(raft.ServerID(m.ID), b.raft.CurrentTerm())
		if m.ID == b.id {
			a = ack{sent: time.Now(), lastLog: b.raft.LastIndex(), report: b.report()}
		}
		all = append(all, Replica{
			Member: m, Responsive: time.Since(a.sent) < b.scale.Apply(heartbeatTimeout), LastLog: a.lastLog, report: a.report,
			awaitsRebuild: b.fsm.awaitsRebuild(m.ID, a.report.hash),
		})
	}
	return all
}

// HasQuorumWithout reports whether the responsive voters are a majority without the replica with the given ID.
func HasQuorumWithout(replicas []Replica, id string) bool {
	margin := 0
	for _, r := range replicas {
		switch {
		case !r.Voter:
		case r.Responsive && !r.awaitsRebuild && r.ID != id:
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}

// IsAnyDiskLow reports whether this leader's disk is low on space, or that of a follower is nearly full.
func (b *Barn) IsAnyDiskLow() bool {
	return b.DiskHealth().IsLow() || slices.ContainsFunc(b.Replicas(), func(r Replica) bool { return r.Responsive && b.isNearlyFull(r.free) })
}
