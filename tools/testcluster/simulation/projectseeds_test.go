package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/tablemodel"
	"github.com/runink/runink/tools/testenv"
)

// clockChange is a day of the year 2000, in which virtual time begins, with a cron time that the change of the clocks affects.
type clockChange struct{ zone, date, times string }

func clockChanges() []clockChange {
	return []clockChange{
		{"America/New_York", "2000-04-02", "30 2 * * *"},    // skipped; the month has just ended
		{"America/New_York", "2000-10-29", "30 1 * * *"},    // repeated
		{"America/Sao_Paulo", "2000-10-08", "0 0 * * *"},    // the day has no midnight
		{"America/Sao_Paulo", "2000-02-27", "0 0 * * *"},    // midnight becomes 23:00 of the day before
		{"America/Havana", "2000-10-29", "0 0 * * *"},       // the day has two midnights
		{"Australia/Lord_Howe", "2000-03-26", "45 1 * * *"}, // half an hour is repeated
		{"Europe/London", "2000-03-26", "0 1 * * *"},        // skipped
	}
}

// randomProject is a project whose loaders all have the same scheduled times, which lead across a change of the clocks.
type randomProject struct {
	*project
	change  clockChange
	since   time.Time // a date
	times   *calendar.Calendar
	edits   int
	commits int
}

// The cluster is off between the scheduled times, and may miss some. Around each, there are faults, late data, backfills and applies.
//
//test:covers controlplane/services/schedules controlplane/runs/metastore tools/testcluster/tablemodel
func TestProjectsUnderFaults(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	forSeeds(t, 3, func(c *cluster) {
		p := c.startRandomProject()
		faults := c.chooseSchedule()
		const rounds = 4
		for round := range rounds {
			p.awaitScheduledTime(round > 0 && c.random.IntN(3) == 0)
			p.changeUnderFaults(faults)
			p.awaitIdle()
			p.checkRebuild()
			p.commits += p.checkCommits()
			p.addDataForLookback()
		}
		c.t.Logf("%d pipelines in %s, %d applies, %d commits", len(p.pipelines), p.change.zone, p.revision, p.commits)
	})
}

func (c *cluster) startRandomProject() *randomProject {
	p := &randomProject{change: pick(c.random, clockChanges())}
	date, err := time.Parse(time.DateOnly, p.change.date)
	c.must(err)
	p.times, err = calendar.New(p.change.times, p.change.zone)
	c.must(err)
	c.sleepUntil(p.times.Next(date.AddDate(0, 0, -2-c.random.IntN(2))).Add(time.Hour))
	p.since = time.Now().UTC().Truncate(day).AddDate(0, 0, -2-c.random.IntN(3))
	c.start(3, 2)
	p.project = c.newWorkload().newProject(tablemodel.Pipeline{Name: "places", Text: "places", Writes: []string{"places"}})
	for range 1 + c.random.IntN(2) {
		p.addLoader(c.random)
	}
	for range 2 + c.random.IntN(3) {
		p.addReader(c.random)
	}
	c.must(p.apply(c.t.Context()))
	c.must(p.changePlaces(c.t.Context()))
	return p
}

// partitioning begins with the partition that contains p.since.
func (p *randomProject) partitioning(r *rand.Rand, by string) *plan.Partitioning {
	zone := pick(r, []string{p.change.zone, p.change.zone, "", "Asia/Kolkata"})
	c, err := plan.NewCalendar(by, zone)
	p.must(err)
	return &plan.Partitioning{By: by, Zone: zone, Since: c.AtLocal(p.since).Name}
}

func (p *randomProject) addLoader(r *rand.Rand) {
	name := fmt.Sprint("load", len(p.pipelines))
	x := tablemodel.Pipeline{Name: name, Text: name, Writes: []string{name}, Times: p.change.times, TimesZone: p.change.zone, Partitioned: p.partitioning(r, plan.ByDay)}
	x.Partitioned.Lookback = r.IntN(4)
	p.pipelines = append(p.pipelines, x)
}

// addReader adds a pipeline that reads a partitioned table, and perhaps any other.
func (p *randomProject) addReader(r *rand.Rand) {
	partitioned := slices.DeleteFunc(slices.Clone(p.pipelines), func(x tablemodel.Pipeline) bool { return x.Partitioned == nil })
	from := []string{pick(r, partitioned).Name, pick(r, p.pipelines).Name}
	slices.Sort(from)
	name, from := fmt.Sprint("derive", len(p.pipelines)), slices.Compact(from)
	x := tablemodel.Pipeline{Name: name, Text: name, Reads: from, On: from, Writes: []string{name}}
	if by := pick(r, []string{plan.ByDay, plan.ByDay, plan.ByDay, plan.ByWeek, plan.ByWeek, plan.ByMonth, ""}); by != "" {
		x.Partitioned = p.partitioning(r, by)
	}
	p.pipelines = append(p.pipelines, x)
}

func (p *randomProject) loaders() []tablemodel.Pipeline {
	return slices.DeleteFunc(slices.Clone(p.pipelines), func(x tablemodel.Pipeline) bool { return x.Times == "" })
}

// awaitScheduledTime switches the cluster on again shortly before the next scheduled time, or else days later.
func (p *randomProject) awaitScheduledTime(isLate bool) {
	first := p.times.Next(time.Now())
	last, on := first, first.Add(-10*time.Second-upTo(p.random, 30*time.Second))
	if isLate {
		for range 1 + p.random.IntN(3) {
			last = p.times.Next(last)
		}
		on = last.Add(time.Minute + upTo(p.random, 6*time.Hour))
	}
	p.switchNodesOffUntil(on)
	for _, x := range p.loaders() {
		repeated := slices.Concat(lastOf(p.endedBy(x, first), x.Partitioned.Lookback), lastOf(p.endedBy(x, last), x.Partitioned.Lookback))
		for _, period := range p.endedBy(x, last) {
			if period.End.After(p.loadedUntil) || slices.Contains(repeated, period) {
				p.causes[tablePartition{x.Name, period.Name}]++
			}
		}
	}
	p.loadedUntil = last
}

func lastOf[T any](list []T, n int) []T { return list[max(len(list)-n, 0):] }

// addDataForLookback changes partitions that the next scheduled time repeats. Nobody backfills them.
func (p *randomProject) addDataForLookback() {
	for _, x := range p.loaders() {
		for _, period := range lastOf(p.endedBy(x, p.times.Next(time.Now())), x.Partitioned.Lookback) {
			p.edits++
			p.world.SetRevision(x.Name, period.Name, p.edits)
		}
	}
}

func (p *randomProject) changeUnderFaults(faults schedule) {
	done, r := make(chan error, 1), p.newRandom()
	p.background.Go(func() {
		var err error
		for i := 0; i < 3 && err == nil; i++ {
			time.Sleep(upTo(r, 15*time.Second))
			err = pick(r, []func(context.Context, *rand.Rand) error{p.correctData, p.correctData, p.editCode, p.growProject})(p.t.Context(), r)
		}
		done <- err
	})
	p.injectFaults(faults, 45*time.Second)
	p.must(<-done)
	p.awaitHealthy()
}

// correctData changes a partition outside the cluster, and backfills a range that contains it. Or it replaces the table places.
func (p *randomProject) correctData(ctx context.Context, r *rand.Rand) error {
	if r.IntN(4) == 0 {
		return p.changePlaces(ctx)
	}
	x := pick(r, p.loaders())
	ended := p.endedBy(x, slices.MinFunc([]time.Time{time.Now(), p.loadedUntil}, time.Time.Compare))
	ended = ended[r.IntN(len(ended)):]
	ended = ended[:min(1+r.IntN(3), len(ended))]
	p.edits++
	p.world.SetRevision(x.Name, pick(r, ended).Name, p.edits)
	return p.backfill(ctx, x.Name, ended, 1+r.IntN(3))
}

// changePlaces waits for its run, because two runs by hand could commit in either order.
func (p *randomProject) changePlaces(ctx context.Context) error {
	p.edits++
	p.world.SetRevision("places", "", p.edits)
	run, err := p.runByHand(ctx, p.pipelines[0])
	if err == nil {
		p.awaitRun(run, "end", hasEnded)
	}
	return err
}

// editCode changes what a partitioned pipeline writes, and then rebuilds its history.
func (p *randomProject) editCode(ctx context.Context, r *rand.Rand) error {
	x := &p.pipelines[r.IntN(len(p.pipelines))]
	if x.Partitioned == nil {
		return nil
	}
	p.edits++
	x.Text = fmt.Sprint(x.Name, " edit ", p.edits)
	if err := p.apply(ctx); err != nil {
		return err
	}
	until := time.Now()
	if x.Times != "" && until.After(p.loadedUntil) {
		until = p.loadedUntil
	}
	if ended := p.endedBy(*x, until); len(ended) > 0 {
		return p.backfill(ctx, x.Name, ended, 1+r.IntN(4))
	}
	return nil
}

func (p *randomProject) growProject(ctx context.Context, r *rand.Rand) error {
	const maxPipelines = 8
	if len(p.pipelines) < maxPipelines {
		p.addReader(r)
	}
	return p.apply(ctx)
}
