package jobs

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// batchBytes is the size at which a message of List is sent.
const batchBytes = 256 << 10

// listing is one answer of List in progress.
type listing struct {
	v      barn.View
	stream grpc.ServerStreamingServer[v1.ListJobsResponse]
	ended  bool // it includes what ended at since or later
	since  time.Time

	batch []*v1.Job
	size  int
	err   error // of the stream
}

// List implements JobService.
func (s *server) List(req *v1.ListJobsRequest, stream grpc.ServerStreamingServer[v1.ListJobsResponse]) error {
	v, who, err := s.open(stream.Context(), req.GetCallerUid())
	if err != nil {
		return err
	}
	l, ids := &listing{v: v, stream: stream, ended: true}, req.GetIds()
	if len(ids) == 0 {
		l.ended, l.since = req.GetEndedSince() != nil, req.GetEndedSince().AsTime()
		if ids, err = l.recent(); err != nil {
			return err
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for _, id := range ids {
		r, err := who.find(v, id)
		if errors.Is(err, errs.NotFound) {
			continue
		} else if err != nil {
			return err
		}
		_, arrayListed := slices.BinarySearch(ids, r.ID)
		if id != r.ID && arrayListed || len(req.GetUsers()) > 0 && !slices.Contains(req.GetUsers(), r.User) {
			continue
		}
		if err := l.addAll(r, id); err != nil {
			return err
		}
	}
	return stream.Send(&v1.ListJobsResponse{Jobs: l.batch})
}

// recent returns the ids of the jobs that are live or have ended recently enough.
func (l *listing) recent() ([]uint64, error) {
	ids, err := liveJobs.List(l.v, "")
	if err != nil || !l.ended {
		return ids, err
	}
	eachErr := endedJobs.Each(l.v, "", func(id uint64) bool {
		var r *record
		if r, err = find(l.v, id); err != nil || r.Ended.Before(l.since) {
			return false
		}
		ids = append(ids, id)
		return true
	})
	return ids, errors.Join(err, eachErr)
}

// addAll adds the rows of a record, or only one element if id is not the record's.
func (l *listing) addAll(r *record, id uint64) (err error) {
	prefix := key(r.ID, id)
	if id == r.ID {
		prefix = key(r.ID)
	}
	addTask := func(t task) bool { return l.add(r.taskRow(t)) }
	if l.ended {
		err = endedTasks.Each(l.v, prefix, addTask)
	}
	if err = cmp.Or(err, activeTasks.Each(l.v, prefix, addTask), l.err); err != nil || id != r.ID {
		return err
	}
	for _, d := range r.Dropped {
		row := r.row(d.Indexes.String(), job.Cancelled)
		row.Ended, row.Message = timestamppb.New(d.At), d.Why
		l.add(row)
	}
	if len(r.Left) > 0 {
		row := r.row(r.Left.String(), job.Pending)
		row.Reason = r.waitsFor()
		l.add(row)
	}
	return l.err
}

// add reports whether the stream takes more.
func (l *listing) add(row *v1.Job) bool {
	if l.err == nil && (row.Ended == nil || l.ended && !row.Ended.AsTime().Before(l.since)) {
		l.batch, l.size = append(l.batch, row), l.size+proto.Size(row)
	}
	if l.size >= batchBytes {
		l.err = l.stream.Send(&v1.ListJobsResponse{Jobs: l.batch})
		l.batch, l.size = nil, 0
	}
	return l.err == nil
}
