package jobs

import (
	"hash/crc32"
	"slices"
	"unique"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/sorted"
)

// briefRow holds the fields of a row that BriefJobs needs.
type briefRow struct {
	kind      unique.Handle[string] // the encoded result of job.BriefWithoutSize or job.Brief for this row
	size      job.Size
	id        uint64
	name, run string
	runHash   uint32 // lets a listing skip the text of run, which would be a CPU cache miss
	eligible  int64  // Unix time in seconds; 0 if the job is not eligible yet
}

func hashOfRun(run string) uint32 { return crc32.ChecksumIEEE([]byte(run)) }

func briefOf(row *v1.Job, sizeColumns bool) (briefRow, error) {
	shared := job.Brief
	if sizeColumns {
		shared = job.BriefWithoutSize
	}
	kind, err := proto.MarshalOptions{Deterministic: true}.Marshal(shared(row))
	return briefRow{
		kind: unique.Make(string(kind)), size: job.SizeOf(row),
		id: row.Id, name: row.Spec.Name, run: row.Run, runHash: hashOfRun(row.Run), eligible: row.Eligible.GetSeconds(),
	}, err
}

// listBriefly sends the finished rows first, and then the live rows from the cache.
func (s *server) listBriefly(stream grpc.ServerStreamingServer[v1.ListJobsResponse], l *listing, queue *queueView) error {
	if !l.until.IsZero() || l.req.GetDetails() {
		return errs.E(errs.Invalid, "", "a brief listing does not support details or submitted_until").WithField("brief").WithHint("omit brief")
	}
	live, v, err := s.briefs.read(stream.Context(), s.h.Barn, l.v)
	if err != nil {
		return err
	}
	l.v = v
	w := &briefWriter{l: l, queue: queue, front: map[uint32]bool{}, send: stream.Send, kinds: map[unique.Handle[string]]*briefKind{}}
	for run := range queue.queue.Front() {
		w.front[hashOfRun(run)] = true
	}
	if w.briefBuffers, _ = s.briefs.buffers.Get().(*briefBuffers); w.briefBuffers == nil {
		w.briefBuffers = &briefBuffers{batch: &v1.BriefJobs{}}
	}
	defer s.briefs.buffers.Put(w.briefBuffers)
	w.startBatch()
	if l.includeEnded {
		if err := w.addEnded(live); err != nil {
			return err
		}
	}
	if !l.req.GetSizeColumns() { // The cache has only the kinds without sizes.
		l.emit, l.includeEnded = w.addJob, false
		if err := l.run(); err != nil {
			return err
		}
		return w.flush()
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

// briefKind describes one kind of row within a response message. Rows are of the same kind if job.Brief returns the
// same fields for them. The message contains these shared fields only once.
type briefKind struct {
	row       *v1.Job           // nil if rows of this kind are filtered out
	reason    string            // the pending reason from the job's record, before addSchedulerInfo refines it
	positions map[string]uint32 // index in BriefJobs.kinds, by reason
	position  uint32            // index in BriefJobs.kinds that the most recent row of this kind used

	// shared is set if position also applies to the next row that is not at the front of the queue.
	shared       bool
	basePriority int64 // without the age
}

type briefWriter struct {
	l     *listing
	queue *queueView
	front map[uint32]bool // hashes of the runs that have a pending reason of their own; a collision only costs time
	send  func(*v1.ListJobsResponse) error

	kinds map[unique.Handle[string]]*briefKind
	size  int
	*briefBuffers
}

// briefBuffers are reused, because a garbage collection is expensive with a long queue. Send has encoded a message by
// the time it returns.
type briefBuffers struct {
	batch *v1.BriefJobs
	names []byte
}

func (w *briefWriter) addEnded(live sorted.Map[uint64, briefJob]) error {
	ids, err := endedJobs.List(w.l.v, "")
	if err != nil {
		return err
	}
	for k := range barn.Scan(w.l.v, string(endedTasks)) {
		id, _ := jobInKey(k, string(endedTasks))
		ids = append(ids, id)
	}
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
		return w.addJob(row)
	}
	if err := w.l.addLedger(); err != nil {
		return err
	}
	return w.l.addQueued(slices.Compact(ids))
}

func (w *briefWriter) addJob(row *v1.Job) error {
	brief, err := briefOf(row, w.l.req.GetSizeColumns())
	if err != nil {
		return err
	}
	return w.add(&brief)
}

func (w *briefWriter) kindOf(encoded unique.Handle[string]) (*briefKind, error) {
	if k := w.kinds[encoded]; k != nil {
		return k, nil
	}
	k, row := &briefKind{}, &v1.Job{}
	if err := proto.Unmarshal([]byte(encoded.Value()), row); err != nil {
		return nil, err
	}
	w.kinds[encoded] = k
	if w.l.who.canSeeHerd(row.Spec.Herd) && w.l.allowsUser(row.Spec.Herd, row.User, row.Uid) {
		k.row, k.reason, k.positions = row, row.Reason, map[string]uint32{}
		k.basePriority = w.queue.priority(row).Sum()
	}
	return k, nil
}

func (w *briefWriter) add(r *briefRow) error {
	k, err := w.kindOf(r.kind)
	if err != nil || k.row == nil {
		return err
	}
	row, b := k.row, w.batch
	// Querying the scheduler is the most expensive step here, so it is skipped for most rows of a long queue.
	if individual := w.queue.starts != nil || r.eligible == 0 || w.front[r.runHash]; individual || !k.shared {
		w.addSchedulerInfo(k, r)
		k.shared = !individual && row.ExpectedStart == nil && row.Reason != reasonResources
	} else if row.Priority > 0 {
		row.Priority = max(1, k.basePriority+w.queue.policy.AgePriority(w.queue.waited(row, r.eligible)))
	}
	if w.l.req.GetSizeColumns() {
		r.size.AppendTo(b)
	}
	b.Kind, b.Id, b.Priority = append(b.Kind, k.position), append(b.Id, r.id), append(b.Priority, row.Priority)
	b.ExpectedStart, b.NameLength = append(b.ExpectedStart, row.ExpectedStart.GetSeconds()), append(b.NameLength, uint32(len(r.name)))
	const columnBytes = 16
	if w.names, w.size = append(w.names, r.name...), w.size+len(r.name)+columnBytes; w.size < batchBytes {
		return nil
	}
	return w.flush()
}

// addSchedulerInfo fills k.row with the scheduler's priority, reason and expected start for r. It adds the kind to
// the batch unless the batch already has it with the same reason.
func (w *briefWriter) addSchedulerInfo(k *briefKind, r *briefRow) {
	row := k.row
	row.Id, row.Run, row.Reason, row.Priority, row.ExpectedStart, row.Eligible = r.id, r.run, k.reason, 0, nil, nil
	if r.eligible != 0 {
		row.Eligible = &timestamppb.Timestamp{Seconds: r.eligible}
	}
	w.queue.addSchedulerInfo(row)
	position, sent := k.positions[row.Reason]
	if !sent {
		position, w.batch.Kinds = uint32(len(w.batch.Kinds)), append(w.batch.Kinds, job.Brief(row))
		k.positions[row.Reason], w.size = position, w.size+len(r.kind.Value())
	}
	k.position = position
}

func (w *briefWriter) startBatch() {
	b := w.batch
	w.batch = &v1.BriefJobs{
		Kind: b.Kind[:0], Id: b.Id[:0], Priority: b.Priority[:0], ExpectedStart: b.ExpectedStart[:0],
		NameLength: b.NameLength[:0], Memory: b.Memory[:0], MemoryPerCpu: b.MemoryPerCpu[:0], TimeLimitSeconds: b.TimeLimitSeconds[:0],
	}
	w.names, w.size = w.names[:0], 0
	clear(w.kinds)
}

func (w *briefWriter) flush() error {
	defer w.startBatch()
	w.batch.Names = string(w.names)
	return w.send(&v1.ListJobsResponse{Brief: w.batch})
}
