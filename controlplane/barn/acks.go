package barn

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/wake"
)

// ackTransport wraps Raft's transport. For each peer, it records the term of the latest acknowledged append request,
// and the time at which that request was *sent*.
//
// raft.VerifyLeader alone does not prove leadership at the time of the call. It counts every acknowledgement that
// arrives after the call, even if the heartbeat was sent before the call. A delayed acknowledgement can therefore
// confirm a leader that has already been replaced. (TestLateAck demonstrates this with a leadership transfer, which
// makes followers vote immediately.) Reads and leases depend on the leadership check, so Barn uses a stricter check:
// a quorum must have acknowledged requests that were sent after the check began.
//
// ackTransport also refuses to send while the disk is hung. Raft sends heartbeats from separate goroutines, so a
// leader with a hung disk would otherwise stay leader forever without being able to commit anything.
type ackTransport struct {
	raft.Transport
	hung atomic.Bool
	// copies has the IDs of the peers that were sent a snapshot since the replicas last agreed.
	copies sync.Map

	mu      sync.Mutex
	peers   map[raft.ServerID]ack
	changed chan struct{} // closed and replaced on each acknowledgement
}

type ack struct {
	term    uint64
	sent    time.Time
	lastLog uint64 // last index in the peer's log when it responded
	report
}

var (
	_ raft.Transport   = (*ackTransport)(nil)
	_ raft.WithPreVote = (*ackTransport)(nil)
	_ raft.WithClose   = (*ackTransport)(nil)

	errDiskHung = errors.New("the leader's disk is not responding")
)

func newAckTransport(t raft.Transport) *ackTransport {
	return &ackTransport{Transport: t, peers: map[raft.ServerID]ack{}, changed: make(chan struct{})}
}

// AppendEntries implements raft.Transport. All heartbeats go through this method. Pipelined appends bypass it, and
// their acknowledgements do not need to be recorded.
func (t *ackTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.hung.Load() {
		return errDiskHung
	}
	truncateAppend(args)
	limitCommitIndex(args)
	sent := time.Now()
	if err := t.Transport.AppendEntries(id, target, args, resp); err != nil {
		return err
	}
	if resp.Term == args.Term { // the peer was in our term when it responded
		isHeartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0
		t.record(id, ack{args.Term, sent, resp.LastLog, decodeReport(resp.Addr)}, isHeartbeat)
	}
	return nil
}

// InstallSnapshot implements raft.Transport.
func (t *ackTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.Transport.InstallSnapshot(id, target, args, resp, data)
	if err == nil {
		t.copies.Store(string(id), true)
	}
	return err
}

func (t *ackTransport) record(id raft.ServerID, a ack, isHeartbeat bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.peers[id]; old.term > a.term || old.term == a.term && old.sent.After(a.sent) {
		return
	}
	if old, known := t.peers[id]; known && !isHeartbeat { // other responses have no report
		a.report = old.report
	}
	t.peers[id] = a
	wake.All(&t.changed)
}

// hasQuorum reports whether a majority of the voters, counting self, have acknowledged requests of the given term
// that were sent after since. The returned channel is closed when the next acknowledgement is recorded.
func (t *ackTransport) hasQuorum(servers []raft.Server, self raft.ServerID, term uint64, since time.Time) (bool, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	voters, acked := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if a := t.peers[s.ID]; s.ID == self || a.term == term && a.sent.After(since) {
			acked++
		}
	}
	return voters > 0 && acked > voters/2, t.changed
}

// latest returns a peer's latest acknowledgement in the given term, or the zero value.
func (t *ackTransport) latest(id raft.ServerID, term uint64) (latest ack, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.peers[id]; a.term == term {
		latest = a
	}
	return latest, t.changed
}

// AppendEntriesPipeline implements raft.Transport.
func (t *ackTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.hung.Load() {
		return nil, errDiskHung
	}
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	open, cancel := context.WithCancel(context.Background())
	out := &pipeline{AppendPipeline: p, hung: &t.hung, responses: make(chan raft.AppendFuture), cancel: cancel}
	out.relays.Go(func() { out.relay(open.Done()) })
	return out, nil
}

// pipeline is a raft.AppendPipeline that stops sending while the disk is hung. Stopping the heartbeats is not
// enough, because Raft also sends a few empty appends per second through the pipeline. Followers treat each of those
// as a sign that the leader is alive.
type pipeline struct {
	raft.AppendPipeline
	hung      *atomic.Bool
	responses chan raft.AppendFuture
	cancel    context.CancelFunc
	relays    sync.WaitGroup
}

// relay forwards responses to Raft and closes the pipeline after a failed append. Raft stops reading responses after
// a failure, but may still be sending. If the pipeline stayed open, that send would block forever, and Raft would
// neither replicate to this peer again nor shut down.
func (p *pipeline) relay(closed <-chan struct{}) {
	defer p.AppendPipeline.Close()
	for succeeded := true; succeeded; {
		select {
		case f := <-p.AppendPipeline.Consumer():
			succeeded = f.Response().Success && f.Response().Term <= f.Request().Term
			select {
			case p.responses <- f:
			case <-closed:
			}
		case <-closed:
			return
		}
	}
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

func (p *pipeline) Close() error {
	p.cancel()
	defer p.relays.Wait()
	return p.AppendPipeline.Close()
}

func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.hung.Load() {
		return nil, errDiskHung
	}
	truncateAppend(args)
	limitCommitIndex(args)
	return p.AppendPipeline.AppendEntries(args, resp)
}

// maxAppendBytes limits the total size of the entries in one request. A request must arrive and be stored within
// raftConnTimeout, which is long enough for this size on a 10 Mbit/s link.
const maxAppendBytes = 4 << 20

// truncateAppend shortens a request to the leading entries that fit in maxAppendBytes, and always keeps at least one
// entry. Raft limits the number of entries in a request but not their size, and retries a timed-out request
// unchanged, so an oversized request might never succeed. No entries are lost by truncating: after the append, Raft
// reads the request to see which entries were sent, and then sends the rest.
//
// A request that already fits must not be modified. Raft reuses its heartbeat requests, and an in-process peer may
// still be reading the request.
func truncateAppend(args *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range args.Entries {
		if size += len(e.Data); size > maxAppendBytes && i > 0 {
			args.Entries = args.Entries[:i]
			return
		}
	}
}

// limitCommitIndex keeps a follower from committing entries that the request does not show to be the leader's. Figure 2
// of the Raft paper limits the commit to the request's last entry, but Raft 1.8.0 limits it to the end of the follower's
// log, which may hold entries of an earlier leader.
func limitCommitIndex(args *raft.AppendEntriesRequest) {
	if last := args.PrevLogEntry + uint64(len(args.Entries)); args.LeaderCommitIndex > last { // never true of a reused heartbeat
		args.LeaderCommitIndex = last
	}
}

// EncodePeer implements raft.Transport. It returns the ID instead of the address, because Raft uses the result to
// remember whom it voted for. All replicas listen on the same wildcard address. If they were known by that address, a
// replica would take a second candidate's request for a repetition and grant it too, and a term could have two leaders.
//
// Raft never dials the result, but reports it as the leader's address.
func (t *ackTransport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// RequestPreVote implements raft.WithPreVote.
func (t *ackTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	p, ok := t.Transport.(raft.WithPreVote)
	if !ok {
		return raft.ErrUnsupportedProtocol
	}
	return p.RequestPreVote(id, target, args, resp)
}

// Close implements raft.WithClose.
func (t *ackTransport) Close() error {
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
