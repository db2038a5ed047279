package jobs_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
)

// CancelMany has its own code for jobs that were never placed. It must leave what Change leaves.
func TestCancelManyEqualsChange(t *testing.T) {
	q := newJobQueue(t)
	blocker := q.sbatch(&v1.JobSpec{Exclusive: true})
	q.waitState(blocker, "RUNNING")
	outcome := func(before string, cancel func(id uint64)) (results []any) {
		id := q.sbatch(&v1.JobSpec{})
		dependent := q.sbatch(&v1.JobSpec{Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: id}}})
		if before != "" {
			q.must(q.change(ada, before, id, ""))
		}
		cancel(id)
		row := q.listJobs(ada, id)[0]
		run, err := v1.NewRunServiceClient(q.Operator()).Get(q.Context(), &v1.GetRunRequest{Id: row.Run})
		q.must(err)
		results = append(results, row, run, q.listJobs(ada, dependent)[0].Reason)
		q.must(q.change(ada, "requeue", id, ""))
		results = append(results, q.listJobs(ada, id)[0].State)
		q.must(q.change(ada, "cancel", id, ""))
		return results
	}
	for _, before := range []string{"", "hold"} {
		want := outcome(before, func(id uint64) { q.must(q.change(ada, "cancel", id, "")) })
		got := outcome(before, func(id uint64) {
			if resp, err := q.jobs.CancelMany(q.Context(), &v1.CancelManyJobsRequest{CallerUid: ada, Ids: []uint64{id}}); err != nil || len(resp.Remaining) > 0 {
				t.Fatalf("CancelMany = %v, %v", resp, err)
			}
		})
		if diff := cmp.Diff(want, got, protocmp.Transform(), protocmp.IgnoreMessages(&timestamppb.Timestamp{}),
			protocmp.IgnoreFields(&v1.Job{}, "id", "run"), protocmp.IgnoreFields(&v1.Run{}, "id", "job_id", "revision"), protocmp.IgnoreFields(&v1.SliceStatus{}, "run")); diff != "" {
			t.Errorf("after %q, Change (-) and CancelMany (+) differ:\n%s", before, diff)
		}
	}
}
