package slurm

import (
	"cmp"
	"context"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

// maxListedIDs is the maximum length of ListJobsRequest.ids.
const maxListedIDs = 10000

// The states of a dependency. Slurm prints "unfulfilled" and "failed" in parentheses, and omits a fulfilled
// dependency.
const (
	fulfilled   = "fulfilled"
	unfulfilled = "unfulfilled"
	failed      = "failed"
)

// awaitedJobs holds the jobs and arrays that other jobs depend on. It maps a job ID or array ID to the rows that the
// List call returned for that ID.
type awaitedJobs map[uint64][]*v1.Job

// mayHaveOpenDependencies reports whether j may still be waiting for a dependency. It is false once the dependencies
// have been satisfied, even if a job that j waited for was requeued later.
func mayHaveOpenDependencies(j *v1.Job) bool {
	heldBeforeStart := isHeld(j) && j.Restarts == 0
	return j.State == job.Pending && (j.Eligible == nil || strings.HasPrefix(j.Reason, "Dependency") || heldBeforeStart)
}

// loadAwaited fills p.awaited with the jobs that the given jobs depend on.
func (p *process) loadAwaited(ctx context.Context, jobs []*v1.Job) error {
	var ids []uint64
	for _, j := range jobs {
		for _, d := range j.Spec.GetDependencies() {
			if d.Run == "" && mayHaveOpenDependencies(j) {
				ids = append(ids, d.Job)
			}
		}
	}
	slices.Sort(ids)
	p.awaited = awaitedJobs{}
	for batch := range slices.Chunk(slices.Compact(ids), maxListedIDs) {
		rows, err := p.list(ctx, &v1.ListJobsRequest{Ids: batch})
		if err != nil {
			return err
		}
		for _, row := range rows {
			id := cmp.Or(row.ArrayId, row.Id)
			p.awaited[id] = append(p.awaited[id], row)
		}
	}
	return nil
}

// state returns the state of a dependency. It returns "" if d refers to a pipeline, or to a job that the caller
// cannot see. With beforeRequeue, a requeued job counts as failed.
func (a awaitedJobs) state(d *v1.JobDependency, beforeRequeue bool) string {
	known, started, ended, completed := false, true, true, true
	for _, row := range a[d.Job] {
		if d.Index != nil {
			if indexes, err := job.ParseIndexes(row.Indexes); err != nil || !indexes.Has(int(*d.Index)) {
				continue
			}
		}
		if beforeRequeue && row.Restarts > 0 {
			known, completed = true, false
			continue
		}
		known, started = true, started && row.State != job.Pending
		ended, completed = ended && row.Ended != nil, completed && row.State == job.Completed
	}
	switch {
	case !known:
		return ""
	case d.Kind == "after" && started:
		return fulfilled
	case !ended:
		return unfulfilled
	case d.Kind == "afterany" || completed != (d.Kind == "afternotok"):
		return fulfilled
	}
	return failed
}

// text formats the dependencies that prevent a job from starting, each with its state if known.
func (a awaitedJobs) text(j *v1.Job) string {
	if !mayHaveOpenDependencies(j) {
		return null
	}
	// A dependency that has failed stays failed, even if the failed job is requeued.
	hasFailed := func(d *v1.JobDependency) bool { return a.state(d, false) == failed }
	beforeRequeue := j.Reason == "DependencyNeverSatisfied" && (j.Spec.AnyDependency || !slices.ContainsFunc(j.Spec.Dependencies, hasFailed))
	var parts []string
	listed := map[string]bool{}
	for _, d := range j.Spec.Dependencies {
		text, state := job.DependencyText(d), a.state(d, beforeRequeue)
		if listed[text] {
			continue
		}
		listed[text] = true
		if rows := a[d.Job]; d.Index == nil && len(rows) > 0 && rows[0].ArrayId != 0 {
			text += "_*"
		}
		switch {
		case state == "":
			parts = append(parts, text)
		case state != fulfilled:
			parts = append(parts, text+"("+state+")")
		case j.Spec.AnyDependency:
			return null
		}
	}
	if j.Spec.Singleton && j.Reason == "Dependency" && len(parts) == 0 {
		parts = append(parts, "singleton("+unfulfilled+")")
	} else if j.Spec.Singleton && (j.Restarts == 0 || !isHeld(j)) { // A requeued job has already met this dependency.
		parts = append(parts, "singleton")
	}
	separator := ","
	if j.Spec.AnyDependency {
		separator = "?"
	}
	return cmp.Or(strings.Join(parts, separator), null)
}
