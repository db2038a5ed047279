package tables_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// The partitions of these tests start on a Monday. New York's clocks skip an hour on the seventh day.
const firstDay = "2026-03-02"

func day(n int) string { return fmt.Sprintf("2026-03-%02d", 2+n) }

// warehouse is a site on which each run writes one row: the start of its partition, and a hash of what it has read.
type warehouse struct {
	*site
	pipelines []pipeline // each reads only the tables of earlier ones
	project   *project   // set if the pipelines have been applied together
	sourceMu  sync.Mutex
	// revisions holds the content of the outside world, by pipeline and partition. A run fails if it is negative.
	revisions map[[2]string]int
}

func newWarehouse(c *inprocess.Cluster) *warehouse {
	w := &warehouse{site: newSite(c), revisions: map[[2]string]int{}}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.transform = w.row
	return w
}

// row is what a pipeline writes. The row of a pipeline without partitions has no time, so all its readers need it.
func (w *warehouse) row(params map[string]string, input string) (row string, ok bool) {
	w.sourceMu.Lock()
	defer w.sourceMu.Unlock()
	start, end := params[plan.ParamStart], params[plan.ParamEnd]
	rows := slices.DeleteFunc(slices.Sorted(strings.Lines(input)), func(row string) bool {
		at, _, _ := strings.Cut(row, " ")
		return at != "" && start != "" && (at < start || at >= end)
	})
	revision := w.revisions[[2]string{params["text"], params[plan.ParamPartition]}]
	return fmt.Sprintf("%s %s %.8x\n", start, params["text"], sha256.Sum256(fmt.Append(nil, revision, rows))), revision >= 0
}

func (w *warehouse) setRevision(name, partition string, revision int) {
	w.sourceMu.Lock()
	defer w.sourceMu.Unlock()
	w.revisions[[2]string{name, partition}] = revision
}

// add declares a pipeline that writes the table of its name. by is empty for one without partitions.
func (w *warehouse) add(name, by, zone string, from ...string) pipeline {
	p := pipeline{name: name, text: name, reads: from, on: from, writes: []string{name}}
	if by != "" {
		p.partitioned = &plan.Partitioning{By: by, Since: firstDay, Zone: zone}
	}
	w.pipelines = append(w.pipelines, p)
	return p
}

func (w *warehouse) backfill(name string, from, to, parallel int) {
	w.T.Helper()
	if _, err := w.schedules().Backfill(w.Context(), &v1.BackfillRequest{Herd: herd, Name: name, From: day(from), To: day(to), Parallel: int32(parallel)}); err != nil {
		w.T.Fatal(err)
	}
}

// rebuild returns the rows of each table after the first days have been loaded.
func (w *warehouse) rebuild(days int) map[string]string {
	content, known := map[string]string{}, map[string]time.Time{} // known holds the time up to which a table is complete
	for _, p := range w.pipelines {
		input, until := "", time.Now()
		for _, name := range p.reads {
			if input += content[name]; known[name].Before(until) {
				until = known[name]
			}
		}
		if p.partitioned == nil {
			content[p.name], _ = w.row(map[string]string{"text": p.name}, input)
			continue
		}
		calendar, err := p.partitioned.Calendar()
		if err != nil {
			w.T.Fatal(err)
		}
		for period := calendar.First; !period.End.After(until) && period.Name < day(days); period = calendar.Next(period) {
			params := period.Params()
			params["text"] = p.name
			row, _ := w.row(params, input)
			content[p.name], known[p.name] = content[p.name]+row, period.End
		}
	}
	return content
}

// awaitRebuild waits until the tables equal a rebuild, and no schedule has anything to run.
func (w *warehouse) awaitRebuild(days int) {
	w.T.Helper()
	want := w.rebuild(days)
	w.Eventually("the tables equal a rebuild", func() error {
		for _, p := range w.pipelines {
			if err := w.checkIdle(p); err != nil {
				return err
			}
		}
		for _, p := range w.pipelines {
			if got := w.content(p.name); got != want[p.name] {
				return fmt.Errorf("table %s has\n%swant\n%s", p.name, got, want[p.name])
			}
		}
		return nil
	})
}

func (w *warehouse) checkIdle(p pipeline) error {
	s, err := w.schedules().Get(w.Context(), &v1.GetScheduleRequest{Herd: herd, Name: p.name})
	if err != nil || s.Reason == "" {
		return err
	}
	if p.partitioned == nil {
		return fmt.Errorf("%s: %s", p.name, s.Reason)
	}
	resp, err := w.schedules().ListPartitions(w.Context(), &v1.ListSchedulePartitionsRequest{Herd: herd, Name: p.name, Unfinished: true})
	for _, partition := range resp.GetPartitions() {
		if !strings.HasSuffix(partition.Reason, " to be written") {
			return fmt.Errorf("%s: %v", p.name, partition)
		}
	}
	return err
}

// content returns the rows of a table, from the runs of its history.
func (w *warehouse) content(table string) string {
	resp, _ := w.tables().History(w.Context(), &v1.TableHistoryRequest{Herd: herd, Name: table}) // The table does not exist at first.
	var rows []string
	isSeen := map[string]bool{}
	for _, v := range resp.GetVersions() {
		if !isSeen[v.Partition] {
			isSeen[v.Partition], rows = true, append(rows, w.outputOf(w.WaitSucceeded(v.Run)))
		}
	}
	slices.Sort(rows)
	return strings.Join(rows, "")
}

func (w *warehouse) expectVersions(want string) {
	w.T.Helper()
	var got []string
	for _, p := range w.pipelines {
		got = append(got, fmt.Sprint(p.name, "=", len(w.history(p.name))))
	}
	if got := strings.Join(got, " "); got != want {
		w.T.Errorf("the tables have the versions %s, want %s", got, want)
	}
}

func TestBackfillRunsEachReaderOnce(t *testing.T) {
	const zone = "America/New_York"
	w := newWarehouse(inprocess.OneNode(t))
	w.mustSchedule(w.add("raw", plan.ByDay, zone), w.add("clean", plan.ByDay, zone, "raw"), w.add("weekly", plan.ByWeek, zone, "raw", "clean"),
		w.add("report", "", "", "weekly"))
	w.backfill("raw", 0, 14, 4)
	w.awaitRebuild(15)
	w.expectVersions("raw=15 clean=15 weekly=2 report=1")
	runOf := func(table, partition string) string {
		history := w.history(table)
		return history[slices.IndexFunc(history, func(v *v1.TableVersion) bool { return v.Partition == partition })].Run
	}
	w.expectUpstream(runOf("clean", day(6)), runOf("raw", day(6)))
	w.expectUpstream(runOf("report", ""), runOf("weekly", day(0)), runOf("weekly", day(7)))

	w.setRevision("raw", day(8), 1)
	w.backfill("raw", 8, 8, 1)
	w.awaitRebuild(15)
	w.expectVersions("raw=16 clean=16 weekly=3 report=2")

	w.setRevision("clean", day(1), -1)
	w.backfill("raw", 0, 7, 2)
	w.awaitReasons(map[string]string{
		"clean": "partitions: 1 failed", "weekly": "partitions: 2 pending",
		"report": "waiting for partition 2026-03-02 of table weekly, because schedule weekly is waiting too",
	})
	w.expectVersions("raw=24 clean=23 weekly=4 report=2")
	w.setRevision("clean", day(1), 1)
	w.backfill("clean", 1, 1, 1)
	w.awaitRebuild(15)
	w.expectVersions("raw=24 clean=24 weekly=5 report=3")
}

// Late data, backfills, schedules that are added or applied again and changes of the leader must leave every table as a rebuild would. No
// partition may run more than once for one backfill.
func TestRandomPartitionedGraphs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SEEDS", 1); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWarehouse(inprocess.ThreeNodes(t))
			w.addRandomPipelines(random)
			const days = 11
			w.backfill("a", 0, days-1, 1+random.IntN(4))
			w.awaitRebuild(days)
			for round := range 3 {
				before := map[string]int{}
				for _, p := range w.pipelines {
					before[p.name] = len(w.history(p.name))
				}
				backfills := 1 + random.IntN(2)
				for i := range backfills {
					from := random.IntN(days)
					w.setRevision("a", day(from), 1+2*round+i)
					w.backfill("a", from, min(from+random.IntN(4), days-1), 1+random.IntN(3))
				}
				w.disturb(random)
				w.awaitRebuild(days)
				for _, p := range w.pipelines {
					history, runs := w.history(p.name), map[string]int{}
					for _, v := range history[:len(history)-before[p.name]] {
						if runs[v.Partition]++; backfills == 1 && runs[v.Partition] > 1 {
							t.Errorf("partition %q of %s ran twice for one backfill", v.Partition, p.name)
						}
					}
				}
			}
		})
	}
}

// addRandomPipelines adds the loader a, pipelines that depend on it, and a last one without partitions.
func (w *warehouse) addRandomPipelines(random *rand.Rand) {
	zones := []string{"", "America/New_York"}
	w.add("a", plan.ByDay, zones[random.IntN(2)])
	inputs := func() []string {
		from := []string{w.pipelines[random.IntN(len(w.pipelines))].name, w.pipelines[random.IntN(len(w.pipelines))].name}
		slices.Sort(from)
		return slices.Compact(from)
	}
	isWeekly := map[string]bool{}
	for i := range 2 + random.IntN(3) {
		name, from, by, zone := fmt.Sprint("d", i), inputs(), plan.ByDay, zones[random.IntN(2)]
		if isWeekly[name] = random.IntN(2) == 0 || isWeekly[from[0]] || isWeekly[from[len(from)-1]]; isWeekly[name] {
			by, zone = plan.ByWeek, zones[1] // In one zone, so that the first week of each can run.
		}
		w.add(name, by, zone, from...)
	}
	w.add("report", "", "", inputs()...)
	if random.IntN(2) == 0 {
		w.project = w.newProject("shop", w.pipelines...)
		w.project.mustApply()
		return
	}
	for _, i := range random.Perm(len(w.pipelines)) {
		w.mustSchedule(w.pipelines[i])
	}
}

func (w *warehouse) disturb(random *rand.Rand) {
	if w.project != nil {
		for _, p := range w.pipelines {
			w.project.edits[p.name] += random.IntN(2)
		}
		w.project.mustApply()
	} else if random.IntN(2) == 0 {
		w.mustSchedule(w.pipelines[random.IntN(len(w.pipelines))])
	}
	if random.IntN(2) == 0 {
		leader := w.Leader()
		leader.Stop(w.T)
		w.StartNode(leader)
	}
}

func (s *site) submitPartition(p pipeline, partition string) (run string) {
	s.T.Helper()
	req := s.Request(p.plan())
	req.Params = map[string]string{plan.ParamPartition: partition}
	submitted, err := v1.NewRunServiceClient(s.Operator()).Submit(s.Context(), req)
	if err != nil {
		s.T.Fatal(err)
	}
	return submitted.Id
}

func TestEarlierRunCannotOverwriteALaterOne(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	submit := func(text string) string {
		return s.submitPartition(pipeline{text: text, writes: []string{"a"}, partitioned: &plan.Partitioning{By: plan.ByDay, Since: firstDay}}, firstDay)
	}
	release := s.hold("old\n")
	earlier := submit("old\n")
	s.WaitSucceeded(submit("new\n"))
	release()
	s.expectEnd(earlier, "failed", "submitted later")
	s.expect("a", 0, "new\n")
}

func (w *warehouse) awaitStates(name, want string) {
	w.T.Helper()
	w.Eventually("the partitions of "+name, func() error {
		resp, err := w.schedules().ListPartitions(w.Context(), &v1.ListSchedulePartitionsRequest{Herd: herd, Name: name})
		var states []string
		for _, p := range resp.GetPartitions() {
			states = append(states, p.State)
		}
		if got := strings.Join(states, " "); err == nil && got != want {
			err = fmt.Errorf("the states are %s, want %s", got, want)
		}
		return err
	})
}

func TestPartitionsFollowChangesByHand(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	raw := w.add("raw", plan.ByDay, "")
	w.mustSchedule(raw, w.add("clean", plan.ByDay, "", "raw"))
	w.setRevision("raw", day(1), -1)
	w.backfill("raw", 0, 1, 1)
	w.awaitStates("raw", "succeeded failed")
	w.setRevision("raw", day(1), 1)
	w.WaitSucceeded(w.submitPartition(raw, day(1)))
	w.awaitRebuild(2)

	if _, err := w.tables().Restore(w.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "raw", Version: 1}); err != nil {
		t.Fatal(err)
	}
	w.awaitStates("raw", "succeeded missing")
	w.awaitStates("clean", "succeeded pending")
	w.backfill("raw", 1, 1, 1)
	w.awaitStates("clean", "succeeded succeeded")
	w.expectVersions("raw=4 clean=3")
}

// The leader submits a partition, but loses the response.
func TestUnrecordedPartitionRunIsAdopted(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	w.mustSchedule(w.add("raw", plan.ByDay, ""))
	var isLost atomic.Bool
	defer fault.Arm("runs.submit.committed", 1, func(string) error {
		isLost.Store(true)
		return fault.ErrInjected
	})()
	w.backfill("raw", 0, 0, 1)
	w.awaitRebuild(1)
	w.expectVersions("raw=1")
	if !isLost.Load() {
		t.Error("no response was lost")
	}
}
