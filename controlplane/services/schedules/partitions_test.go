package schedules

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// newPartitionedEnv schedules days in Paris at 06:00. The clocks there skip an hour on 2027-03-28.
func newPartitionedEnv(t *testing.T, lookback int) *testEnv {
	w := newTestEnv(t)
	if err := w.b.RaiseStateVersion(t.Context(), barn.StateVersion); err != nil {
		t.Fatal(err)
	}
	w.partitioned = &plan.Partitioning{By: plan.ByDay, Since: "2027-03-25", Zone: "Europe/Paris", Lookback: lookback}
	w.setTime("2027-03-26 12:00")
	w.addSchedule("key:1")
	return w
}

// startPartitions processes the schedules, and returns the days of the month of the runs that this has submitted.
func (w *testEnv) startPartitions() (days []string) {
	w.t.Helper()
	before := len(w.runs)
	if _, _, err := w.m.processAll(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	for _, r := range w.runs[before:] {
		days = append(days, r.Params[plan.ParamPartition][len("2027-03-"):])
	}
	return days
}

// expectRounds finishes all runs, until no more start. want has the days of each round, such as "25,26 27".
func (w *testEnv) expectRounds(want string) {
	w.t.Helper()
	var rounds []string
	for days := w.startPartitions(); len(days) > 0; days = w.startPartitions() {
		rounds = append(rounds, strings.Join(days, ","))
		for _, r := range w.runs[len(w.runs)-len(days):] {
			w.finishRun(r.Id)
		}
		w.newLeader()
	}
	if got := strings.Join(rounds, " "); got != want {
		w.t.Errorf("at %s, the partitions ran as %q, want %q", w.now, got, want)
	}
}

func (w *testEnv) backfill(req *apiv1.BackfillRequest) error {
	req.Herd, req.Name = "shop", "sales"
	_, err := w.m.Backfill(w.t.Context(), "key:1", req)
	return err
}

func (w *testEnv) mustBackfill(req *apiv1.BackfillRequest) {
	w.t.Helper()
	if err := w.backfill(req); err != nil {
		w.t.Fatal(err)
	}
}

func TestScheduledTimesLeaveNoGaps(t *testing.T) {
	w := newPartitionedEnv(t, 2)
	for _, step := range [][2]string{
		{"2027-03-27 05:59", ""},
		{"2027-03-27 06:00", "25 26"},
		{"2027-03-28 06:00", "26 27"},
		{"2027-03-28 23:00", ""},
		{"2027-04-01 05:00", "27 28 29 30"}, // The first time that was missed would have repeated the 27th.
		{"2027-04-01 06:00", "30 31"},
	} {
		w.setTime(step[0])
		w.expectRounds(step[1])
	}
	w.partitioned.Since = "2027-03-23"
	w.addSchedule("key:1")
	w.expectRounds("23 24")
}

func TestBackfillRunsBesideNewPartitions(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.setTime("2027-03-30 06:00")
	w.mustBackfill(&apiv1.BackfillRequest{From: "2027-03-25", To: "2027-03-27", Parallel: 2})
	w.expectRounds("25,26,28 27,29")

	w.mustBackfill(&apiv1.BackfillRequest{From: "2027-03-26", To: "2027-03-26"})
	w.startPartitions()
	w.mustBackfill(&apiv1.BackfillRequest{From: "2027-03-26", To: "2027-03-26", Parallel: 4})
	w.expectRounds("")
	w.finishRun(w.runs[len(w.runs)-1].Id)
	w.expectRounds("26")
}

func TestFailedPartitionsWaitForARetry(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.setTime("2027-03-27 06:00")
	w.submitErr = errs.E(errs.Invalid, "test", "no such secret")
	w.expectRounds("")
	w.submitErr = nil
	w.setTime("2027-03-28 06:00")
	w.expectRounds("27")
	listed, err := w.m.ListPartitions(t.Context(), &apiv1.ListSchedulePartitionsRequest{Herd: "shop", Name: "sales", Unfinished: true, From: "2027-03-26"})
	if err != nil || len(listed.Partitions) != 1 || listed.Partitions[0].Reason != "its run was rejected: no such secret" {
		t.Errorf("partitions = %v, %v; want the failure of one", listed, err)
	}
	w.mustBackfill(&apiv1.BackfillRequest{OnlyFailed: true})
	w.expectRounds("25 26")
}

func TestWrongBackfillRunsNothing(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	for r, want := range map[[2]string]string{
		{"2027-03-24", "2027-03-25"}: "before the first partition", {"2027-03-25", "2027-03-26"}: "has not ended",
		{"2027-03-26", "2027-03-25"}: "is before 2027-03-26", {"2027-03-25", "March"}: "not the name of a partition",
	} {
		if err := w.backfill(&apiv1.BackfillRequest{From: r[0], To: r[1]}); !strings.Contains(fmt.Sprint(err), want) || errs.HintOf(err) == "" {
			t.Errorf("%v: error = %v, want %q with a hint", r, err, want)
		}
	}
	w.expectRounds("")
	w.partitioned.Zone = ""
	if _, err := w.m.Put(t.Context(), Owner{Principal: "key:1"}, &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle}); errs.KindOf(err) != errs.Conflict {
		t.Errorf("another zone: error = %v, want a conflict", err)
	}
}

func TestDaysOfAWrongClockRunAgain(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	for _, step := range [][2]string{{"2027-03-29 06:00", "25 26 27 28"}, {"2027-03-26 13:00", ""}, {"2027-03-28 06:00", "26 27"}} {
		w.setTime(step[0])
		w.expectRounds(step[1])
	}
}

func TestLookbackOutlastsAPause(t *testing.T) {
	w := newPartitionedEnv(t, 2)
	w.setTime("2027-03-27 06:00")
	w.expectRounds("25 26")
	w.addSchedule("key:1")
	w.expectRounds("")
	if _, err := w.m.Pause(t.Context(), "key:1", &apiv1.PauseScheduleRequest{Herd: "shop", Name: "sales"}); err != nil {
		t.Fatal(err)
	}
	w.setTime("2027-03-30 12:00")
	if _, err := w.m.Resume(t.Context(), "key:1", &apiv1.ResumeScheduleRequest{Herd: "shop", Name: "sales"}); err != nil {
		t.Fatal(err)
	}
	w.expectRounds("")
	w.setTime("2027-03-31 06:00")
	w.expectRounds("26 27 28 29 30")
}

func TestReplacementKeepsATimeThatHasJustCome(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.setTime("2027-03-27 06:01")
	w.addSchedule("key:1")
	w.expectRounds("25 26")
}

// Each case is from a report in which another scheduler has stopped, or has skipped or repeated a run.
func TestHoursAcrossAChangeOfTheClocks(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	for _, c := range []struct{ times, zone, day, want string }{
		{"0 7-8 * * *", "America/Los_Angeles", "2020-03-08", "07:00 08:00"},
		{"0 7,9 * * *", "America/Los_Angeles", "2020-03-08", "07:00 09:00"},
		{"15 7,8,13,19 * * *", "Europe/Brussels", "2023-10-29", "07:15 08:15 13:15 19:15"},
		{"20 */4 * * *", "America/Los_Angeles", "2023-03-12", "00:20 04:20 08:20 12:20 16:20 20:20"},
		{"0 */2 * * *", "America/Toronto", "2023-03-12", "00:00 03:00 04:00 06:00 08:00 10:00 12:00 14:00 16:00 18:00 20:00 22:00"},
		{"0 19-21 * * *", "Europe/Paris", "2023-10-29", "19:00 20:00 21:00"},
		{"0 2 * * *", "America/Chicago", "2024-03-10", "03:00"},
		{"0 1 * * *", "America/New_York", "2024-11-03", "01:00"},
	} {
		days, err := plan.NewCalendar(plan.ByDay, c.zone)
		zone, zoneErr := time.LoadLocation(c.zone)
		day, dayErr := days.Parse(c.day)
		if err := errors.Join(err, zoneErr, dayErr, w.m.Delete(t.Context(), "key:1", &apiv1.DeleteScheduleRequest{Herd: "shop", Name: "sales"})); err != nil {
			t.Fatal(err)
		}
		const hour = "2006-01-02T15"
		next := day.Start.Add(-2 * time.Hour)
		w.now, w.partitioned = day.Start.Add(-time.Minute), &plan.Partitioning{By: plan.ByHour, Since: next.Format(hour)}
		w.sched.Times, w.sched.Zone = c.times, c.zone
		w.addSchedule("key:1")
		var times []string
		for w.now = w.getSchedule().Next.AsTime(); w.now.Before(day.End); w.now = w.getSchedule().Next.AsTime() {
			times = append(times, w.now.In(zone).Format("15:04"))
			var want []string
			for ; !next.Add(time.Hour).After(w.now); next = next.Add(time.Hour) {
				want = append(want, next.Format("02T15"))
			}
			w.expectRounds(strings.Join(want, " "))
		}
		if got := strings.Join(times, " "); got != c.want {
			t.Errorf("%s in %s on %s: the times are %s, want %s", c.times, c.zone, c.day, got, c.want)
		}
	}
}

func TestLeaderWaitsAfterAFailureToRecordATime(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.setTime("2027-03-27 06:00")
	w.startPartitions()
	w.setTime("2027-03-28 06:00")
	w.getErr = errs.E(errs.Unavailable, "test", "injected")
	if sleep, awaited, err := w.m.processAll(t.Context()); err == nil || sleep != retryAfter || len(awaited) > 0 {
		t.Errorf("processAll = %v, %v, %v; want an error, and a pause of %v that no run ends", sleep, awaited, err, retryAfter)
	}
}

func TestPartitionsThatReadTheirPastInAnotherSystem(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.reads = plan.PartitionInputs{InOrder: true, RerunsLater: true}
	w.addSchedule("key:1")
	w.setTime("2027-03-29 05:00")
	w.expectRounds("25 26 27")
	w.mustBackfill(&apiv1.BackfillRequest{From: "2027-03-25", To: "2027-03-26", Parallel: 4})
	w.expectRounds("25 26 27")
}

func TestStoppedBackfillLeavesNoGap(t *testing.T) {
	w := newPartitionedEnv(t, 0)
	w.setTime("2027-03-26 23:00")
	w.now = w.now.Add(2 * time.Hour)
	request := &apiv1.BackfillRequest{Herd: "shop", Name: "sales", From: "2027-03-25", To: "2027-03-26"}
	if preview, err := w.m.PreviewBackfill(t.Context(), request); err != nil || preview.Partitions != 2 {
		t.Errorf("PreviewBackfill = %v, %v; want two partitions", preview, err)
	}
	w.expectRounds("")
	stop := func(withdrawn, pending int32) {
		t.Helper()
		got, err := w.m.StopBackfill(t.Context(), "key:1", &apiv1.StopBackfillRequest{Herd: "shop", Name: "sales"})
		if err != nil || got.Withdrawn != withdrawn || got.Pending != pending {
			t.Errorf("StopBackfill = %v, %v; want %d withdrawn and %d pending", got, err, withdrawn, pending)
		}
	}
	w.mustBackfill(request)
	stop(2, 0)
	w.expectRounds("")

	w.mustBackfill(request)
	w.setTime("2027-03-27 06:00")
	w.startPartitions()
	stop(0, 1) // The scheduled time needs the second day too.
	w.finishRun(w.runs[0].Id)
	w.expectRounds("26")
}
