package jobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
	"unique"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/sorted"
)

// briefRow is a row as BriefJobs needs it.
type briefRow struct {
	kind      unique.Handle[string] // job.Brief of it, encoded
	id        uint64
	name, run string
	eligible  int64 // in seconds since 1970; 0: not yet
}

func briefOf(row *v1.Job) (briefRow, error) {
	kind, err := proto.MarshalOptions{Deterministic: true}.Marshal(job.Brief(row))
	return briefRow{unique.Make(string(kind)), row.Id, row.Spec.Name, row.Run, row.Eligible.GetSeconds()}, err
}

// briefJob is a live job with its rows that have not ended.
type briefJob struct {
	rows    []briefRow
	dropped bool // it also has rows that were cancelled without a task
}

// briefCache keeps the rows of live jobs, so that a listing decodes only the jobs that have changed since the last one.
// It exists only on the leader, and only while somebody lists jobs.
type briefCache struct {
	mu      sync.Mutex
	watcher *barn.Watcher // nil: the cache is empty
	jobs    sorted.Map[uint64, briefJob]
	changed map[uint64]uint64 // by job: the log index of a change that jobs lacks
	index   uint64            // of the state in jobs
	used    time.Time
}

// briefIdle is how long the cache is kept after its last use.
const briefIdle = 15 * time.Minute

// keep follows the changes often enough not to miss any, until ctx ends.
func (c *briefCache) keep(ctx context.Context) error {
	for tick := time.Tick(time.Second); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-tick:
		}
		c.mu.Lock()
		if c.follow(); ctx.Err() != nil || time.Since(c.used) > briefIdle {
			c.empty()
		}
		c.mu.Unlock()
	}
	return nil
}

func (c *briefCache) empty() { c.watcher, c.jobs, c.changed, c.index = nil, nil, nil, 0 }

// follow notes which jobs have changed. It empties the cache if Barn no longer has all changes.
func (c *briefCache) follow() {
	for c.watcher != nil {
		events, _, err := c.watcher.Poll()
		if err != nil {
			c.empty()
		} else if len(events) == 0 {
			return
		}
		for _, e := range events {
			for _, table := range []string{string(records), string(activeTasks)} {
				if id, ok := jobInKey(e.Key, table); ok {
					c.changed[id] = e.Cursor.Index
				}
			}
		}
	}
}

// read returns the live jobs of v or of a later state, and that state.
func (c *briefCache) read(ctx context.Context, b *barn.Barn, v barn.View) (_ sorted.Map[uint64, briefJob], _ barn.View, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.used = time.Now(); v.Index() < c.index {
		if v, err = b.View(ctx, barn.Stale); err != nil {
			return nil, v, err
		}
	}
	if c.follow(); c.watcher == nil {
		if v, err = b.View(ctx, barn.Stale); err != nil {
			return nil, v, err
		}
		if c.watcher, err = b.Watch(ctx, "/job/", v.Cursor()); err != nil {
			return nil, v, err
		}
		c.jobs, c.changed = sorted.NewMap[uint64, briefJob](), map[uint64]uint64{}
		v.Range(string(liveJobs), func(k string, _ barn.Value) bool {
			id, _ := jobInKey(k, string(liveJobs))
			c.changed[id] = 0
			return true
		})
	}
	later := map[uint64]uint64{}
	for _, id := range slices.Sorted(maps.Keys(c.changed)) { // in this order, a listing reads its memory in order too
		if err := c.load(v, id); err != nil {
			return nil, v, err
		}
		if index := c.changed[id]; index > v.Index() {
			later[id] = index
		}
	}
	c.changed, c.index = later, v.Index()
	return c.jobs.Copy(), v, nil
}

func (c *briefCache) load(v barn.View, id uint64) error {
	r, err := find(v, id)
	if errors.Is(err, errs.NotFound) || err == nil && r.over() {
		c.jobs.Delete(id)
		return nil
	} else if err != nil {
		return err
	}
	j := briefJob{dropped: len(r.Dropped) > 0}
	l := &listing{v: v, emit: func(row *v1.Job) error {
		brief, err := briefOf(row)
		j.rows = append(j.rows, brief)
		return err
	}}
	err = l.addRecord(r, id)
	c.jobs.Set(id, j)
	return err
}

// listBriefly sends the rows that have ended, and then the others from the cache.
func (s *server) listBriefly(stream grpc.ServerStreamingServer[v1.ListJobsResponse], l *listing, queue *queueView) error {
	if !l.until.IsZero() || l.req.GetDetails() {
		return errs.E(errs.Invalid, "", "a brief listing has neither details nor submitted_until").WithField("brief").WithHint("leave brief out")
	}
	live, v, err := s.briefs.read(stream.Context(), s.h.Barn, l.v)
	if err != nil {
		return err
	}
	l.v = v
	w := &briefWriter{l: l, queue: queue, send: stream.Send, kinds: map[unique.Handle[string]]*briefKind{}}
	w.begin()
	if l.ended {
		err = w.addEnded(live)
	}
	live.Ascend(0, func(_ uint64, j briefJob) bool {
		for i := 0; err == nil && i < len(j.rows); i++ {
			err = w.add(&j.rows[i])
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	return w.flush()
}

// briefKind is a kind of row within one answer.
type briefKind struct {
	row       *v1.Job           // nil if the answer leaves such rows out
	reason    string            // before the scheduler's part is added
	positions map[string]uint32 // in BriefJobs.kinds, by reason
	position  uint32            // of the last row
}

type briefWriter struct {
	l     *listing
	queue *queueView
	send  func(*v1.ListJobsResponse) error

	kinds map[unique.Handle[string]]*briefKind
	batch *v1.BriefJobs
	names []byte
	size  int
}

func (w *briefWriter) addEnded(live sorted.Map[uint64, briefJob]) error {
	ids, err := endedJobs.List(w.l.v, "")
	if err != nil {
		return err
	}
	w.l.v.Range(string(endedTasks), func(k string, _ barn.Value) bool {
		id, _ := jobInKey(k, string(endedTasks))
		ids = append(ids, id)
		return true
	})
	live.Ascend(0, func(id uint64, j briefJob) bool {
		if j.dropped {
			ids = append(ids, id)
		}
		return true
	})
	slices.Sort(ids)
	w.l.emit = func(row *v1.Job) error {
		if row.Ended == nil {
			return nil
		}
		brief, err := briefOf(row)
		if err != nil {
			return err
		}
		return w.add(&brief)
	}
	if err := w.l.addLedger(); err != nil {
		return err
	}
	return w.l.addQueued(slices.Compact(ids))
}

func (w *briefWriter) kindOf(encoded unique.Handle[string]) (*briefKind, error) {
	if k := w.kinds[encoded]; k != nil {
		return k, nil
	}
	k, row := &briefKind{}, &v1.Job{}
	if err := proto.Unmarshal([]byte(encoded.Value()), row); err != nil {
		return nil, err
	}
	if w.kinds[encoded] = k; w.l.who.sees(row.Spec.Herd) && w.l.allowsUser(row.User, row.Uid) {
		k.row, k.reason, k.positions = row, row.Reason, map[string]uint32{}
	}
	return k, nil
}

func (w *briefWriter) add(r *briefRow) error {
	k, err := w.kindOf(r.kind)
	if err != nil || k.row == nil {
		return err
	}
	row, b := k.row, w.batch
	// Asking the scheduler costs more than all the rest. Its answer holds for the next row too, if that has waited as long.
	if row.ExpectedStart != nil || w.queue.starts != nil || len(k.positions) == 0 || r.eligible != row.Eligible.GetSeconds() {
		w.complete(k, r)
	}
	b.Kind, b.Id, b.Priority = append(b.Kind, k.position), append(b.Id, r.id), append(b.Priority, row.Priority)
	b.ExpectedStart, b.NameLength = append(b.ExpectedStart, row.ExpectedStart.GetSeconds()), append(b.NameLength, uint32(len(r.name)))
	const columnBytes = 8
	if w.names, w.size = append(w.names, r.name...), w.size+len(r.name)+columnBytes; w.size < batchBytes {
		return nil
	}
	return w.flush()
}

// complete gives the kind's row the scheduler's part of r, and adds the kind to the batch if it is new with that reason.
func (w *briefWriter) complete(k *briefKind, r *briefRow) {
	row := k.row
	row.Id, row.Run, row.Reason, row.Priority, row.ExpectedStart, row.Eligible = r.id, r.run, k.reason, 0, nil, nil
	if r.eligible != 0 {
		row.Eligible = &timestamppb.Timestamp{Seconds: r.eligible}
	}
	w.queue.complete(row)
	at, sent := k.positions[row.Reason]
	if !sent {
		at, w.batch.Kinds = uint32(len(w.batch.Kinds)), append(w.batch.Kinds, job.Brief(row))
		k.positions[row.Reason], w.size = at, w.size+len(r.kind.Value())
	}
	k.position = at
}

func (w *briefWriter) begin() {
	n := len(w.batch.GetId()) // the next batch probably has as many
	w.batch = &v1.BriefJobs{
		Kind: make([]uint32, 0, n), Id: make([]uint64, 0, n), Priority: make([]int64, 0, n), ExpectedStart: make([]int64, 0, n),
		NameLength: make([]uint32, 0, n),
	}
	w.names, w.size = w.names[:0], 0
	clear(w.kinds)
}

func (w *briefWriter) flush() error {
	defer w.begin()
	w.batch.Names = string(w.names)
	return w.send(&v1.ListJobsResponse{Brief: w.batch})
}
