package jobs

import (
	"cmp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

func (r *record) row(indexes, state string) *v1.Job {
	out := &v1.Job{Id: r.ID, User: r.User, Uid: r.UID, Spec: r.Spec, Cpus: r.CPUs, Memory: r.Memory, State: state, Submitted: timestamppb.New(r.Submitted)}
	r.eachShare(func(_ int, s *share) {
		out.Shares = append(out.Shares, &v1.JobShare{Tasks: s.Tasks, Cpus: s.CPUs, Memory: s.Needs.Memory, Named: s.Needs.Named.Map()})
	})
	if !r.Eligible.IsZero() {
		out.Eligible = timestamppb.New(r.Eligible)
	}
	if r.Choices != nil && !r.Ran && state == job.Pending {
		out.Partitions = r.Choices.Partitions
	}
	if r.isArray() {
		out.ArrayId, out.Indexes = r.ID, indexes
	} else {
		out.Restarts = r.Again[0].Restarts
	}
	return out
}

func (r *record) taskRow(t task) *v1.Job {
	out := r.row(strconv.Itoa(t.Index), t.State)
	out.Id, out.Run, out.Message, out.Usage = t.ID, t.Run, t.Message, t.Usage.API()
	if t.Limit != nil {
		out.Spec = proto.CloneOf(r.Spec)
		out.Spec.TimeLimitSeconds = *t.Limit
	}
	if t.Nodes != "" {
		for i, name := range strings.Split(t.Nodes, ",") {
			out.Shares[i].Node = name
		}
		out.Node = out.Shares[0].Node
	}
	out.ExitCode, out.ExitSignal, out.Restarts = t.Code, t.Signal, t.Restarts
	if !t.Started.IsZero() {
		out.Started = timestamppb.New(t.Started)
	}
	if !t.Ended.IsZero() {
		out.Ended = timestamppb.New(t.Ended)
	}
	switch t.State {
	case job.Pending:
		out.Reason = cmp.Or(r.HeldBy, reasonResources)
	case job.Timeout:
		out.Reason = "TimeLimit"
	case job.OutOfMemory:
		out.Reason = "OutOfMemory"
	case job.NodeFail:
		out.Reason = "NodeDown"
	case job.Failed:
		if out.Reason = "NonZeroExitCode"; t.Code == 0 && t.Signal == 0 {
			out.Reason = "JobLaunchFailure"
		}
	}
	return out
}
