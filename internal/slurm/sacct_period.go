package slurm

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// period is the time that sacct is asked about. A zero time leaves that side open.
type period struct {
	since time.Time // without references, a selection includes the jobs that have ended since then
	until time.Time // it leaves out the jobs that were submitted later
	// instant says that the question about waiting and running jobs ends at since, as in "what ran at noon".
	instant bool
	unnamed bool // no time was given
	present bool // no time and no id was given, so the question is about this moment
}

// accountedPeriod reads --starttime and --endtime. Without ids the period begins at midnight.
func (p *process) accountedPeriod(o *options, s selection) (d period, err error) {
	parse := func(text string) (time.Time, error) { return cmdline.ParseTime(text, p.Now, false) }
	if d.until = cmdline.Value(o, "endtime", parse); o.Has("endtime") {
		d.until = d.until.Add(time.Second - 1) // times are shown in whole seconds
	}
	if d.since = cmdline.Value(o, "starttime", parse); len(s.refs) == 0 && !o.Has("starttime") {
		d.since = time.Date(p.Now.Year(), p.Now.Month(), p.Now.Day(), 0, 0, 0, 0, p.Now.Location())
	}
	if o.Has("endtime") && d.until.Before(d.since) {
		o.Fail("endtime", cmdline.Invalid("it is before the start time, %s", d.since.Format(cmdline.TimeLayout)).WithHint("give an earlier --starttime"))
	}
	d.instant, d.unnamed = o.Has("starttime") && !o.Has("endtime"), !o.Has("starttime") && !o.Has("endtime")
	d.present = d.unnamed && len(s.refs) == 0
	return d, o.Err
}

// overlaps reports whether a time between two events is partly in the period. A nil end has not come yet.
func (d period) overlaps(begin, end *timestamppb.Timestamp) bool {
	last := int64(math.MaxInt64)
	if !d.until.IsZero() {
		last = d.until.Unix()
	}
	return begin != nil && begin.Seconds <= last && (end == nil || end.Seconds >= d.since.Unix())
}

// hadState reports whether an attempt was in a state during the period. An attempt is in its last state at the moment of its end.
func (d period) hadState(j *v1.Job, state string) bool {
	if d.present {
		return accountRow{Job: j}.state() == state || j.State == state
	}
	if d.instant && (state == job.Running || state == job.Pending) {
		d.until = d.since
	}
	switch state {
	case job.Running:
		return j.State != job.Pending && d.overlaps(j.Started, j.Ended)
	case job.Pending:
		return d.overlaps(cmp.Or(j.Eligible, j.Submitted), cmp.Or(j.Started, j.Ended))
	}
	return j.State == state && (j.Ended == nil || d.overlaps(j.Ended, j.Ended))
}

// accountedAttempts returns the attempts of jobs that the selection has in its period: of each job the last of those, or all.
func (p *process) accountedAttempts(ctx context.Context, s selection, all bool) (found []*v1.Job, err error) {
	jobs, err := p.fetch(ctx, s)
	slices.SortStableFunc(jobs, func(a, b *v1.Job) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.ArrayId, a.Id), cmp.Or(b.ArrayId, b.Id)), compareNatural(a.Indexes, b.Indexes))
	})
	states := s.states
	s.states = nil
	for _, j := range jobs {
		attempts := []*v1.Job{j}
		// Workflow engines poll without a period, and an earlier attempt must not answer for the job then.
		if all || !s.unnamed {
			attempts = attemptsOf(j)
		}
		attempts = slices.DeleteFunc(attempts, func(a *v1.Job) bool {
			return s.excludes(a) || !s.overlaps(j.Submitted, a.Ended) || len(states) > 0 && !slices.ContainsFunc(states, func(state string) bool { return s.hadState(a, state) })
		})
		if !all {
			attempts = attempts[max(0, len(attempts)-1):]
		}
		found = append(found, attempts...)
	}
	return found, err
}

// attemptsOf returns all attempts of a job, oldest first. Each later one is eligible from the end of the one before.
func attemptsOf(j *v1.Job) []*v1.Job {
	all := append(job.EarlierAttempts(j), j)
	for i, a := range all {
		if a.Group = j.Group; i > 0 && all[i-1].Ended.GetSeconds() > a.Eligible.GetSeconds() {
			a.Eligible = all[i-1].Ended
		}
	}
	return all
}
