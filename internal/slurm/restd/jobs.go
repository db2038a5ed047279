package restd

import (
	"cmp"
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func (r *request) queue(ctx context.Context) (object, error) {
	jobs, err := r.client.Queue(ctx, r.id, r.fields)
	if err == nil && r.id != "" && len(jobs) == 0 {
		err = errs.E(errs.NotFound, "Invalid job id specified", "job %.80s not found", r.id)
	}
	r.orderElements(jobs)
	out := r.listing("jobs", rowsOf(jobs, r.encoder().QueuedJob))
	if r.version != legacy {
		out["last_backfill"] = slurm.Number(0)
	}
	return out, err
}

// accounting returns an empty list for an unknown job, as Slurm does.
func (r *request) accounting(ctx context.Context) (object, error) {
	if r.id == "" && !r.URL.Query().Has("show_duplicates") { // unlike sacct, slurmrestd lists every attempt by default
		r.fields = append(r.fields, cmdline.Field{Option: duplicates})
	}
	jobs, err := r.client.Accounting(ctx, r.id, r.fields)
	r.orderElements(jobs)
	return object{"jobs": rowsOf(jobs, r.accountedJob)}, err
}

// orderElements sorts the rows of one array so that the first row stands for all of them, because many clients read
// only that row. Unfinished elements come first, and successful elements last.
func (r *request) orderElements(jobs []*v1.Job) {
	rank := func(j *v1.Job) int {
		switch {
		case j.State == job.Pending:
			return 1
		case j.Ended == nil:
			return 0
		case j.State != job.Completed:
			return 2
		}
		return 3
	}
	if r.id != "" {
		slices.SortStableFunc(jobs, func(a, b *v1.Job) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Id, b.Id)) })
	}
}

func (r *request) accountedJob(j *v1.Job) object {
	o := r.encoder().AccountedJob(j)
	if slices.ContainsFunc(r.fields, func(f cmdline.Field) bool { return f.Option == skipSteps }) {
		o["steps"] = []object{}
	}
	return o
}
