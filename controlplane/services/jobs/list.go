package jobs

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/jobs/ledger"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// batchBytes is the size at which List sends the current batch of rows.
const batchBytes = 256 << 10

// List implements JobService.
func (s *server) List(req *v1.ListJobsRequest, stream grpc.ServerStreamingServer[v1.ListJobsResponse]) error {
	v, who, err := s.viewAndReader(stream.Context(), req.GetCallerUid(), s.viewAndCallerOrGuest)
	if err != nil {
		return err
	}
	slot, err := s.slots.acquire(stream.Context(), req.GetCallerUid())
	if err != nil {
		return err
	}
	defer slot.release()
	stream = (slotStream{stream, slot})
	if who.guest {
		stream = guestStream{stream}
	}
	names, err := accountNames(v, who)
	if err != nil {
		return err
	}
	stream = &namingStream{stream, names}
	queue, err := s.viewQueue(v, req.GetForecast())
	if err != nil {
		return err
	}
	l := newListing(v, who, req)
	if req.GetBrief() && len(l.ids) == 0 {
		return s.listBriefly(stream, l, queue)
	}
	var batch []*v1.Job
	size, groups := 0, primaryGroups{}
	l.emit = func(row *v1.Job) (err error) {
		if row.Slice == "" {
			if row.Group, err = groups.lookup(v, row.Uid); err != nil {
				return err
			}
			queue.addSchedulerInfo(row)
			if req.GetDetails() && row.Ended == nil {
				row.Usage = s.usage.forJob(row)
			}
			if req.GetUsageHistory() {
				row.UsageHistory = s.usage.history.Samples(row.Run, uint64(row.Restarts)+1, job.Nodes(row))
			}
		}
		if batch, size = append(batch, row), size+proto.Size(row); size < batchBytes {
			return nil
		}
		full := &v1.ListJobsResponse{Jobs: batch}
		batch, size = nil, 0
		return stream.Send(full)
	}
	if err := l.run(); err != nil {
		return err
	}
	return stream.Send(&v1.ListJobsResponse{Jobs: batch})
}

// primaryGroups caches the primary groups of the users in a listing, by uid.
type primaryGroups map[uint32]*v1.Group

// lookup returns the primary group of a user, or nil if the user is no longer registered. If the group has no
// registered name, the user's name is used, as it is inside jobs.
func (cache primaryGroups) lookup(v barn.View, uid uint32) (*v1.Group, error) {
	if g, ok := cache[uid]; ok {
		return g, nil
	}
	u, err := site.User(v, uid)
	if errors.Is(err, errs.Denied) {
		cache[uid] = nil
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	groups, err := site.GroupsOf(v, u)
	cache[uid] = (&v1.Group{Name: u.Name, Gid: u.Gid})
	if len(groups) > 0 && groups[0].Gid == u.Gid {
		cache[uid] = groups[0]
	}
	return cache[uid], err
}

// listing finds the rows that match a request, first in the ledger and then in the queue.
type listing struct {
	v    barn.View
	who  caller
	req  *v1.ListJobsRequest
	ids  []uint64 // in ascending order
	emit func(*v1.Job) error

	includeEnded bool // also list rows that ended at or after since
	since, until time.Time
}

func newListing(v barn.View, who caller, req *v1.ListJobsRequest) *listing {
	l := &listing{v: v, who: who, req: req, ids: slicesx.Distinct(req.GetIds())}
	l.includeEnded = len(l.ids) > 0 || req.GetEndedSince() != nil
	if len(l.ids) == 0 {
		l.since = req.GetEndedSince().AsTime()
	}
	if req.GetSubmittedUntil() != nil {
		l.until = req.GetSubmittedUntil().AsTime()
	}
	return l
}

func (l *listing) run() error {
	if err := l.addLedger(); err != nil {
		return err
	}
	ids := l.ids
	if len(ids) == 0 {
		var err error
		if ids, err = l.recentIDs(); err == nil && l.req.GetPipelines() {
			err = l.addSlices()
		}
		if err != nil {
			return err
		}
	}
	return l.addQueued(ids)
}

func (l *listing) addQueued(ids []uint64) error {
	for _, id := range ids {
		r, err := find(l.v, id)
		if errors.Is(err, errs.NotFound) {
			continue
		} else if err != nil {
			return err
		}
		if id != r.ID && l.includesID(r.ID) || !l.who.canSeeJob(r.Spec.Herd, r.ID) || !l.allowsUser(r.Spec.Herd, r.User, r.UID) {
			continue
		}
		if err := l.addRecord(r, id); err != nil {
			return err
		}
	}
	return nil
}

// jobInKey returns the job ID at the start of a key in the given table. It returns false if the key belongs to
// another table.
func jobInKey(k, table string) (uint64, bool) {
	rest, ok := strings.CutPrefix(k, table)
	first, _, _ := strings.Cut(rest, "/")
	id, err := strconv.ParseUint(first, 16, 64)
	return id, ok && err == nil
}

func (l *listing) includesID(id uint64) bool {
	_, ok := slices.BinarySearch(l.ids, id)
	return ok
}

func (l *listing) allowsUser(herd, name string, uid uint32) bool {
	return l.who.canSeeJobsOf(herd, name) && l.requestsUser(name, uid)
}

func (l *listing) requestsUser(name string, uid uint32) bool {
	return len(l.req.GetUsers())+len(l.req.GetUids()) == 0 || slices.Contains(l.req.GetUsers(), name) || slices.Contains(l.req.GetUids(), uid)
}

func (l *listing) submittedTooLate(submitted time.Time) bool {
	return !l.until.IsZero() && submitted.After(l.until)
}

// addLedger adds the matching rows of the ledger. It reads only the blocks that can contain such rows.
func (l *listing) addLedger() (err error) {
	var names []string
	if len(l.ids) > 0 {
		names = ledger.BlocksWithIDs(l.v, l.ids)
	} else if l.includeEnded {
		names = ledger.BlocksDuring(l.v, l.since, l.until)
	}
	for i := 0; err == nil && i < len(names); i++ {
		err = l.addBlock(names[i])
	}
	return err
}

func (l *listing) addBlock(name string) error {
	holdsSlices := ledger.HoldsSlices(name)
	if holdsSlices && !l.req.GetPipelines() {
		return nil
	}
	users, err := ledger.Owners(l.v, name)
	if err != nil || !slices.ContainsFunc(users, func(u ledger.Owner) bool { return l.requestsUser(u.Name, u.UID) }) {
		return err
	}
	rows, err := ledger.Read(l.v, name)
	for _, row := range rows {
		requested := len(l.ids) == 0 || l.includesID(row.Id) || l.includesID(ledger.RecordID(row))
		if err == nil && holdsSlices {
			err = l.addSlice(row)
		} else if err == nil && requested && l.who.canSeeJob(row.Spec.Herd, row.Id) && l.allowsUser(row.Spec.Herd, row.User, row.Uid) {
			err = l.add(row)
		}
	}
	return err
}

// recentIDs returns the IDs of the live jobs in the queue, and of the finished ones too if the request includes
// finished jobs.
func (l *listing) recentIDs() ([]uint64, error) {
	ids, err := liveJobs.List(l.v, "")
	if err != nil || !l.includeEnded {
		return ids, err
	}
	ended, err := endedJobs.List(l.v, "") // this list is short, because finished jobs move to the ledger
	return slices.Sorted(slices.Values(append(ids, ended...))), err
}

// addRecord adds the rows of a record. If id is not the record's own ID, it adds only the element with that ID.
func (l *listing) addRecord(r *record, id uint64) (err error) {
	prefix := key(r.ID, id)
	if id == r.ID {
		prefix = key(r.ID)
	}
	addTask := func(t task) bool {
		err = l.add(r.taskRow(t))
		return err == nil
	}
	if l.includeEnded {
		if readErr := endedTasks.Each(l.v, prefix, addTask); readErr != nil || err != nil {
			return cmp.Or(readErr, err)
		}
	}
	if readErr := activeTasks.Each(l.v, prefix, addTask); readErr != nil || err != nil {
		return cmp.Or(readErr, err)
	}
	for _, row := range append(r.droppedRows(), r.remainingRows()...) {
		if err == nil && (id == r.ID || id == row.Id) {
			err = l.add(row)
		}
	}
	return err
}

func (r *record) droppedRows() (rows []*v1.Job) {
	for _, d := range r.Dropped {
		for _, part := range r.byVariant(d.Indexes) {
			row := r.forIndex(part[0].First).row(part.String(), job.Cancelled)
			row.Ended, row.Message = timestamppb.New(d.At), d.Why
			showMissedDeadline(row)
			rows = append(rows, row)
		}
	}
	return rows
}

func (l *listing) add(row *v1.Job) error {
	if row.Ended != nil && (!l.includeEnded || row.Ended.AsTime().Before(l.since)) || l.submittedTooLate(row.Submitted.AsTime()) {
		return nil
	}
	if !l.req.GetDetails() || row.Slice != "" {
		row.Steps, row.EarlierAttempts = nil, nil
	} else if err := addDetails(l.v, row); err != nil {
		return err
	}
	if err := l.hideFormerChoices(row); err != nil {
		return err
	}
	return l.emit(row)
}

// hideFormerChoices keeps the released form of Slurm 22.05, in which an ended job has only one partition.
func (l *listing) hideFormerChoices(row *v1.Job) error {
	if row.Ended == nil || len(row.Partitions) == 0 {
		return nil
	}
	settings, err := site.SlurmSettings(l.v)
	if settings.GetRelease() != plain.Release2411 {
		row.Partitions = nil
	}
	return err
}
