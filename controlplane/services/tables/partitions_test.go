package tables_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

// The partitions of these tests start on a Monday. New York's clocks skip an hour on the seventh day.
const firstDay = "2026-03-02"

func day(n int) string { return fmt.Sprintf("2026-03-%02d", 2+n) }

// warehouse is a site whose runs write the rows of a tablemodel.World.
type warehouse struct {
	*site
	tablemodel.World
	pipelines []pipeline // each reads only the tables of earlier ones
}

func newWarehouse(c *inprocess.Cluster) *warehouse {
	w := &warehouse{site: newSite(c)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.transform = w.Row
	return w
}

// add declares a pipeline that writes the table of its name. by is empty for one without partitions.
func (w *warehouse) add(name, by, zone string, from ...string) pipeline {
	p := pipeline{Name: name, Text: name, Reads: from, On: from, Writes: []string{name}}
	if by != "" {
		p.Partitioned = &plan.Partitioning{By: by, Since: firstDay, Zone: zone}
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

// awaitRebuild waits until the tables equal a rebuild, and no schedule has anything to run.
func (w *warehouse) awaitRebuild(days int) {
	w.T.Helper()
	want, err := w.Rebuild(w.pipelines, func(_ pipeline, p plan.Period) bool { return p.Name < day(days) })
	if err != nil {
		w.T.Fatal(err)
	}
	w.Eventually("the tables equal a rebuild", func() error {
		for _, p := range w.pipelines {
			if err := tablemodel.CheckIdle(w.Context(), w.schedules(), herd, p); err != nil {
				return err
			}
		}
		for _, p := range w.pipelines {
			if got := w.content(p.Name); got != want[p.Name] {
				return fmt.Errorf("table %s has\n%swant\n%s", p.Name, got, want[p.Name])
			}
		}
		return nil
	})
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
		got = append(got, fmt.Sprint(p.Name, "=", len(w.history(p.Name))))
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

	w.SetRevision("raw", day(8), 1)
	w.backfill("raw", 8, 8, 1)
	w.awaitRebuild(15)
	w.expectVersions("raw=16 clean=16 weekly=3 report=2")

	w.SetRevision("clean", day(1), -1)
	w.backfill("raw", 0, 7, 2)
	w.awaitReasons(map[string]string{
		"clean": "partitions: 1 failed", "weekly": "partitions: 2 pending",
		"report": "waiting for partition 2026-03-02 of table weekly, because schedule weekly is waiting too",
	})
	w.expectVersions("raw=24 clean=23 weekly=4 report=2")
	w.SetRevision("clean", day(1), 1)
	w.backfill("clean", 1, 1, 1)
	w.awaitRebuild(15)
	w.expectVersions("raw=24 clean=24 weekly=5 report=3")
}

func (s *site) submitPartition(p pipeline, partition string) (run string) {
	s.T.Helper()
	req := s.Request(p.Plan())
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
		return s.submitPartition(pipeline{Text: text, Writes: []string{"a"}, Partitioned: &plan.Partitioning{By: plan.ByDay, Since: firstDay}}, firstDay)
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
	w.SetRevision("raw", day(1), -1)
	w.backfill("raw", 0, 1, 1)
	w.awaitStates("raw", "succeeded failed")
	w.SetRevision("raw", day(1), 1)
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

func TestHoursMakeADayInItsZone(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	hourly, daily := w.add("hourly", plan.ByHour, ""), w.add("daily", plan.ByDay, "America/New_York", "hourly")
	hourly.Partitioned.Since, daily.Partitioned.Since = "2026-03-07T20", "2026-03-08" // That day has 23 hours.
	w.mustSchedule(hourly, daily)
	w.must(w.schedules().Backfill(w.Context(), &v1.BackfillRequest{Herd: herd, Name: "hourly", From: "2026-03-08T04", To: "2026-03-09T02", Parallel: 8}))
	w.awaitReasons(map[string]string{"daily": "partitions: 1 pending"})
	warningsOf := func(p *plan.Plan) string {
		req := w.Request(p)
		req.DryRun, req.Params = true, map[string]string{plan.ParamPartition: "2026-03-08"}
		return fmt.Sprint(w.Runs().Submit(w.Context(), req))
	}
	if got, want := warningsOf(daily.Plan()), "table hourly lacks partition 2026-03-09T03"; !strings.Contains(got, want) {
		t.Errorf("a run by hand gives %s, want %s", got, want)
	}
	w.must(w.schedules().Backfill(w.Context(), &v1.BackfillRequest{Herd: herd, Name: "hourly", From: "2026-03-09T03", To: "2026-03-09T03"}))
	w.awaitStates("daily", "succeeded")
	w.expectVersions("hourly=24 daily=1")

	rolling := daily.Plan()
	rolling.Find("from-hourly").Range, rolling.PartitionInputs.Reach = nil, map[string]map[string]plan.Reach{"hourly": {}}
	req := w.Request(rolling)
	added, err := w.schedules().Put(w.Context(), &v1.PutScheduleRequest{Herd: herd, BundleDigest: req.BundleDigest, Inputs: req.Inputs})
	if want := "may read all later partitions of table hourly"; !strings.Contains(fmt.Sprint(added.GetWarnings()), want) {
		t.Errorf("the schedule is %v, %v; want the warning %s", added, err, want)
	}
}
