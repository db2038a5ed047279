package barn

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A follower has an uncommitted entry 2 from an earlier leader. The new leader has committed another entry 2, and
// sends a request that ends before it.
func TestFollowerDoesNotCommitAStaleEntry(t *testing.T) {
	entry := func(index, term uint64, payload string) *raft.Log {
		c := cmd("put", payload)
		data, err := c.encode()
		noError(t, err)
		return &raft.Log{Index: index, Term: term, Data: data}
	}
	first, stale, committed := entry(1, 2, "a=first"), entry(2, 2, "a=stale"), entry(2, 3, "a=committed")
	large := &raft.Log{Index: 2, Term: 3, Data: make([]byte, maxAppendBytes)}
	for name, short := range map[string]raft.AppendEntriesRequest{
		"no entries":    {PrevLogEntry: 1, PrevLogTerm: 2},
		"known entries": {Entries: []*raft.Log{first}},
		"truncated":     {Entries: []*raft.Log{first, large}},
	} {
		t.Run(name, func(t *testing.T) {
			_, follower := raft.NewInmemTransport("follower")
			_, leader := raft.NewInmemTransportWithTimeout("leader", raftConnTimeout)
			leader.Connect("follower", follower)
			config := testConfig(t, "follower", t.TempDir())
			config.Transport = Transport{Custom: follower}
			b, err := Open(t.Context(), config)
			noError(t, err)
			defer func() { noError(t, b.Close()) }()

			short.Term, short.LeaderCommitIndex = 3, 2
			for _, req := range []raft.AppendEntriesRequest{
				{Term: 2, Entries: []*raft.Log{first, stale}},
				short,
				{Term: 3, PrevLogEntry: 1, PrevLogTerm: 2, Entries: []*raft.Log{committed}, LeaderCommitIndex: 2},
			} {
				req.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}
				noError(t, newAckTransport(leader).AppendEntries("follower", "follower", &req, new(raft.AppendEntriesResponse)))
			}
			eventually(t, "entry 2 is applied", func() bool { return b.Stats().Applied == 2 })
			if got := get(t, b, "a", Stale); got != "committed" {
				t.Errorf("a = %s", got)
			}
		})
	}
}
