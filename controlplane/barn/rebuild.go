package barn

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// A replica that cannot repair its files sets them aside, and the leader sends it the state like to any follower that is
// far behind. Intact tables stay, so that an operator can still recover from them.
//
// The replica has then forgotten its term, its vote and entries that it has acknowledged, which Raft does not allow. Two
// rules make up for that:
//   - It rejects all requests until a leader has kept its leadership without it for several leases. That leader's term
//     is not older than any that the replica has helped to establish.
//   - It does not vote, even for itself, until it has all entries that this leader believes it to have.
//
// The rejected alternative is to join with a new ID. Raft does not check the addressee of a request, so a peer with an
// old configuration would still take the new replica for the old one.
const (
	rebuildFile = "rebuild.json"
	damagedDir  = "damaged"

	quarantineTime     = 5 * leaseTimeout
	quarantineRequests = 10 // A leader that was paused sends a few before it notices that its lease has ended.
)

var errRebuilding = errors.New("this replica was damaged, and has not caught up yet")

// rebuild is the content of rebuildFile.
type rebuild struct {
	Reason   string   `json:"reason"`
	SetAside []string `json:"set_aside,omitempty"` // files that are still to be moved
	Target   Entry    `json:"target,omitzero"`     // the entry that ends the rebuild; zero until a leader is accepted
	Earlier  Entry    `json:"earlier,omitzero"`    // the Target of a rebuild that new damage has interrupted
}

func (r *rebuild) isComplete(last Entry) bool {
	return r.Target.Term > 0 && !last.isBefore(r.Target) && !last.isBefore(r.Earlier)
}

func rebuildOfLog(reason error) *rebuild {
	return &rebuild{Reason: reason.Error(), SetAside: []string{logDir, snapshotsDir}}
}

func rebuildOfAll(reason error) *rebuild {
	return &rebuild{Reason: reason.Error(), SetAside: []string{logDir, snapshotsDir, tablesFile}}
}

// Rebuilding returns the damage because of which this replica cannot vote yet, or "".
func (b *Barn) Rebuilding() string {
	if r := b.rebuild.Load(); r != nil {
		return r.Reason
	}
	return ""
}

// Repair describes damage that a replica has repaired.
type Repair struct {
	Damage string
	Time   time.Time
}

// LastRepair returns the latest repair since Open began, or nil.
func (b *Barn) LastRepair() *Repair { return b.repair.Load() }

func (b *Barn) noteRepair(damage string) { b.repair.Store(&Repair{damage, time.Now()}) }

func (b *Barn) saveRebuild(r *rebuild) error {
	if previous := b.rebuild.Load(); previous != nil {
		r.Earlier = previous.Earlier
		if r.Earlier.isBefore(previous.Target) {
			r.Earlier = previous.Target
		}
	}
	data, err := json.Marshal(r)
	if err == nil {
		err = fsx.WriteFileAtomic(filepath.Join(b.dir, rebuildFile), data, 0o600)
	}
	if err != nil {
		return errs.E(errs.Unavailable, "rebuild replica", "%w", err)
	}
	b.rebuild.Store(r)
	return nil
}

// resumeRebuild must be called before the files are opened.
func (b *Barn) resumeRebuild() error {
	data, err := os.ReadFile(filepath.Join(b.dir, rebuildFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	r := new(rebuild)
	if err := json.Unmarshal(data, r); err != nil {
		r = rebuildOfLog(errs.Wrap("read "+rebuildFile, err))
	}
	b.rebuild.Store(r)
	b.log.Error("this replica is damaged, and waits for a leader to send the state; if none comes, run `runink doctor`", "err", r.Reason)
	if len(r.SetAside) == 0 {
		return nil
	}
	if err := b.setAside(r.SetAside); err != nil {
		return err
	}
	return b.saveRebuild(&rebuild{Reason: r.Reason})
}

// setAside keeps damaged files until another replica is known to have the state.
func (b *Barn) setAside(names []string) error {
	dir := filepath.Join(b.dir, damagedDir, time.Now().UTC().Format("20060102T150405.000000000"))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(b.dir, name), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(fsx.SyncDir(b.dir), b.disk.removeLogFiles())
}

// finishRebuild waits until the replica has caught up, and lets it vote again.
func (b *Barn) finishRebuild(ctx context.Context) {
	for tick := time.Tick(b.scale.Apply(heartbeatTimeout) / 10); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		last, err := b.LastEntry()
		if err != nil {
			b.log.Warn("cannot read the last log entry", "err", err)
		} else if b.rebuild.Load().isComplete(last) {
			break
		}
	}
	if err := os.Remove(filepath.Join(b.dir, rebuildFile)); err != nil {
		b.health.fail(errs.Wrap("finish rebuild", err))
	}
	b.noteRepair(b.Rebuilding())
	b.rebuild.Store(nil)
	b.log.Warn("this replica has been rebuilt")
}

// voteGuard is the stable store as Raft sees it. Raft casts no vote that it cannot store.
type voteGuard struct {
	raft.StableStore
	b *Barn
}

func (g voteGuard) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTermKey && g.b.rebuild.Load() != nil {
		return errRebuilding
	}
	return g.StableStore.SetUint64(key, value)
}

// quarantine is the transport of a replica that has started during a rebuild.
type quarantine struct {
	*reportingTransport
	admitted chan raft.RPC

	mu       sync.Mutex
	term     uint64 // of the latest leader
	since    time.Time
	requests int
}

// Consumer implements raft.Transport.
func (q *quarantine) Consumer() <-chan raft.RPC { return q.admitted }

// SetHeartbeatHandler implements raft.Transport.
func (q *quarantine) SetHeartbeatHandler(handle func(raft.RPC)) {
	q.reportingTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if q.admit(rpc) {
			handle(rpc)
		}
	})
}

func (q *quarantine) relay(ctx context.Context) {
	for {
		select {
		case rpc := <-q.reportingTransport.Consumer():
			if !q.admit(rpc) {
				continue
			}
			select {
			case q.admitted <- rpc:
			case <-ctx.Done():
			}
		case <-ctx.Done():
			return
		}
	}
}

// admit responds to the request if Raft must not see it.
func (q *quarantine) admit(rpc raft.RPC) bool {
	err := q.check(rpc.Command)
	if err == nil {
		return true
	}
	if rpc.Reader != nil {
		_, readErr := io.Copy(io.Discard, rpc.Reader)
		err = errors.Join(err, readErr)
	}
	rpc.Respond(nil, err)
	return false
}

func (q *quarantine) check(request any) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.b.rebuild.Load()
	if r == nil {
		return nil
	}
	var target Entry // The index is 0 for a heartbeat.
	switch request := request.(type) {
	case *raft.AppendEntriesRequest:
		target = Entry{Term: request.Term, Index: request.PrevLogEntry + uint64(len(request.Entries))}
	case *raft.InstallSnapshotRequest:
		target = Entry{Term: request.Term, Index: request.LastLogIndex}
	default:
		return errRebuilding
	}
	switch {
	case target.Term < max(r.Target.Term, q.term):
		return errRebuilding
	case r.Target.Term > 0:
		return nil
	case target.Term > q.term:
		q.term, q.since, q.requests = target.Term, time.Now(), 0
	}
	q.requests++
	if q.requests < quarantineRequests || time.Since(q.since) < q.b.scale.Apply(quarantineTime) || target.Index == 0 {
		return errRebuilding
	}
	if err := os.RemoveAll(filepath.Join(q.b.dir, damagedDir)); err != nil { // The new copy may need the space.
		return err
	}
	return q.b.saveRebuild(&rebuild{Reason: r.Reason, Target: target})
}
