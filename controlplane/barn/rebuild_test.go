package barn

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// write repeats a command until a leader has accepted it.
func (c *cluster) write(payload string) {
	c.t.Helper()
	eventually(c.t, "a write", func() bool {
		c.restartDamaged()
		return slices.ContainsFunc(c.nodes, func(n *node) bool {
			_, err := n.barn().Propose(c.t.Context(), cmd("put", payload))
			return err == nil
		})
	})
}

func (c *cluster) restartDamaged() {
	for _, n := range c.nodes {
		if cause := n.barn().health.cause.Load(); cause != nil {
			if !errors.Is(*cause, ErrDamaged) {
				c.t.Fatal(*cause)
			}
			noError(c.t, n.barn().Close())
			n.start()
		}
	}
}

// awaitEqual waits until all replicas vote, and have the same state with the given value of "uid".
func (c *cluster) awaitEqual(uid string) {
	c.t.Helper()
	eventually(c.t, "equal replicas", func() bool {
		c.restartDamaged()
		want := contentOf(c.t, c.nodes[0].barn().fsm.published.Load())
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			s := n.barn().fsm.published.Load()
			v, _ := s.kv.Get("uid")
			return n.barn().Rebuilding() != "" || string(v.Data) != uid || !bytes.Equal(contentOf(c.t, s)[snapshotHeader:], want[snapshotHeader:])
		})
	})
}

func newVersionedCluster(t *testing.T, size int) *cluster {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	c := newCluster(t, size, testScale)
	c.damaged = true
	eventually(t, "the state version", func() bool { return c.leader(nil).barn().RaiseStateVersion(t.Context(), StateVersion) == nil })
	c.write("uid=2001")
	c.awaitEqual("2001")
	return c
}

// damageFile flips a bit in one of a stopped replica's files, or overwrites, shortens or deletes it.
func (n *node) damageFile(r *rand.Rand) {
	t := n.c.t
	patterns := []string{tablesFile, "log/*.db", "log/*.db", "snapshots/*/*", "snapshots/*/meta.json", "segment", "segment"}
	paths, err := filepath.Glob(filepath.Join(n.barn().dir, patterns[r.IntN(len(patterns))]))
	noError(t, err)
	if len(paths) == 0 {
		n.disk.FlipBit(r)
		return
	}
	path := paths[r.IntN(len(paths))]
	data, err := os.ReadFile(path)
	noError(t, err)
	switch choice := r.IntN(12); {
	case choice == 0 || len(bytes.Trim(data, "\x00")) == 0:
		noError(t, os.Remove(path))
		return
	case choice == 1:
		data = data[:r.IntN(len(data))]
	case choice < 6 && len(data) >= os.Getpagesize():
		data = damage(r, data)
	default:
		at := r.IntN(len(data))
		for data[at] == 0 {
			at = r.IntN(len(data))
		}
		data[at] ^= 1 << r.IntN(8)
	}
	noError(t, os.WriteFile(path, data, 0o600))
}

// Whatever happens to one replica's files, it ends up equal to the others, and no write is lost.
func TestDamagedReplicaIsRebuilt(t *testing.T) {
	c := newVersionedCluster(t, 3)
	first, count := testenv.Uint(t, "RUNINK_SEED", 0), testenv.Uint(t, "RUNINK_SEEDS", 5)
	rebuilds := 0
	for seed := first; seed < first+count && !t.Failed(); seed++ {
		r := rand.New(rand.NewPCG(seed, 0))
		for i := range r.IntN(20) {
			c.write(fmt.Sprintf("key%d=%0*d", i, r.IntN(2000), seed))
		}
		c.write(fmt.Sprint("uid=", seed))
		c.awaitEqual(fmt.Sprint(seed))
		n := c.nodes[r.IntN(len(c.nodes))]
		if r.IntN(3) == 0 {
			eventually(t, "a snapshot", func() bool { return n.barn().takeSnapshot(t.Context()) == nil })
		}
		noError(t, n.barn().Close())
		for range 1 + r.IntN(4)/3 {
			n.damageFile(r)
		}
		n.start()
		if damage := n.barn().Rebuilding(); damage != "" {
			t.Logf("seed %d: %s", seed, damage)
			rebuilds++
		}
		c.awaitEqual(fmt.Sprint(seed))
	}
	t.Logf("%d of %d replicas needed their peers", rebuilds, count)
}

// Compacted entries stay in their segment. Damage there can make the log end before it begins.
func TestDamageInCompactedEntries(t *testing.T) {
	c := newVersionedCluster(t, 3)
	for seed := range testenv.Uint(t, "RUNINK_SEEDS", 4) {
		r := rand.New(rand.NewPCG(seed, 0))
		for range 20 {
			c.write(fmt.Sprint("uid=", seed))
		}
		c.awaitEqual(fmt.Sprint(seed))
		n := c.nodes[r.IntN(len(c.nodes))]
		b := n.barn()
		applied := b.fsm.published.Load().index
		eventually(t, "a snapshot", func() bool { return b.takeSnapshot(t.Context()) == nil })
		noError(t, b.store.DeleteRange(0, applied-1-r.Uint64N(3)))
		noError(t, b.Close())
		for range 10 {
			n.disk.FlipBit(r)
		}
		n.start()
		c.awaitEqual(fmt.Sprint(seed))
	}
}

// forge changes a value in a way that no checksum shows.
func (n *node) forge(uid string) {
	b := n.barn()
	noError(n.c.t, b.Close())
	f := openTestFSM(n.c.t, testRegistry(), b.dir, memoryLimit)
	v, _ := f.kv.Get("uid")
	v.Data = []byte(uid)
	f.kv.Set("uid", v)
	noError(n.c.t, errors.Join(f.tables.replace(&state{kv: f.kv, index: f.applied}), f.tables.close()))
}

// Each case has its own cluster, because a rebuilt replica has no vote until a comparison has confirmed its state.
func TestDifferingReplicaIsOutvoted(t *testing.T) {
	t.Parallel()
	for role, offset := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			c := newVersionedCluster(t, 3)
			n := c.nodes[(slices.Index(c.nodes, c.leader(nil))+offset)%len(c.nodes)]
			n.forge("2003")
			n.start()
			c.awaitEqual("2001")
		})
	}
}

func TestOperatorSettlesAnUndecidedComparison(t *testing.T) {
	c := newVersionedCluster(t, 3)
	for _, n := range c.nodes {
		n.forge(n.id)
	}
	for _, n := range c.nodes {
		n.start()
	}
	var uids []string
	orders := 0
	eventually(t, "one value", func() bool {
		c.restartDamaged()
		b := c.leader(nil).barn()
		if result := b.Compare(t.Context()); result.Undecided && b.VerifyState(t.Context()) != nil {
			for _, id := range result.Differing { // without waiting, which must not cost the quorum
				t.Logf("rebuilding %s: %v", id, b.Rebuild(t.Context(), id, "operator", ""))
			}
			orders++
		}
		uids = nil
		for _, n := range c.nodes {
			v, _ := n.barn().fsm.published.Load().kv.Get("uid")
			uids = append(uids, string(v.Data))
		}
		return len(slices.Compact(uids)) == 1
	})
	c.awaitEqual(uids[0])
	if orders == 0 {
		t.Error("no operator was asked")
	}
}

func (n *node) loseLog() {
	noError(n.c.t, n.barn().Close())
	noError(n.c.t, os.RemoveAll(filepath.Join(n.barn().dir, logDir)))
}

// A write is on two replicas. One of them loses its log, and must not elect the third.
func TestRebuildingReplicaDoesNotVote(t *testing.T) {
	c := newVersionedCluster(t, 3)
	intact, damaged, behind := c.nodes[0], c.nodes[1], c.nodes[2]
	noError(t, behind.barn().Close())
	c.write("uid=2002")
	noError(t, intact.barn().Close())
	damaged.loseLog()
	damaged.start()
	behind.start()
	request := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(behind.id)}, Term: 1000}
	eventually(t, "the refusal", func() bool {
		var response raft.RequestVoteResponse
		err := behind.trans.RequestVote(raft.ServerID(damaged.id), raft.ServerAddress(damaged.id), request, &response)
		if response.Granted {
			t.Fatal("the replica has voted")
		}
		return errors.Is(err, errRebuilding)
	})
	intact.start()
	c.awaitEqual("2002")
}

func TestSoleReplicaRecoversFromItsTables(t *testing.T) {
	c := newVersionedCluster(t, 1)
	n := c.nodes[0]
	n.loseLog()
	n.start()
	if _, err := n.barn().Propose(t.Context(), cmd("put", "uid=0")); !errors.Is(err, errs.Unavailable) || get(t, n.barn(), "uid", Stale) != "2001" {
		t.Fatalf("want only stale reads, got %v", err)
	}
	noError(t, n.barn().Close())
	config, _ := n.config()
	config.Recovery = &Recovery{Address: n.id, Command: cmd("put", "recovered=yes")}
	noError(t, open(t, config).Close())
	n.start()
	c.write("later=yes")
	c.awaitEqual("2001")
	if got := get(t, n.barn(), "recovered", Stale); got != "yes" {
		t.Errorf("recovered = %q", got)
	}
}

// The tables can be rebuilt again after a scrub, without another replica.
func TestScrubReplacesDamagedFiles(t *testing.T) {
	c := newVersionedCluster(t, 1)
	n := c.nodes[0]
	for _, file := range []string{snapshotState, snapshotMeta, metaChecksumFile} {
		b := n.barn()
		noError(t, b.raft.ReloadConfig(raft.ReloadableConfig{SnapshotInterval: time.Hour, SnapshotThreshold: 100, HeartbeatTimeout: time.Second, ElectionTimeout: time.Second}))
		c.write("before=" + file)
		noError(t, b.takeSnapshot(t.Context()))
		c.write("after=" + file)
		snapshot, err := b.snaps.newest()
		noError(t, err)
		noError(t, os.Truncate(filepath.Join(b.snaps.dir, snapshot.ID, file), 5))
		b.snaps.requestScrub()
		eventually(t, "the scrub", func() bool { return b.checkRebuildable(b.raft.AppliedIndex()) == nil })
		stopAndChangeUID(t, b)
		n.start()
		c.awaitEqual("2001")
	}
}
