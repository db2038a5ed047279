package tables_test

import (
	"math/rand/v2"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// addLookingBack declares a daily pipeline that also reads the given number of earlier days, of its own table if from is empty.
func (w *warehouse) addLookingBack(name string, days int, from ...string) pipeline {
	w.add(name, plan.ByDay, "", from...)
	p := &w.pipelines[len(w.pipelines)-1]
	p.DaysBack, p.ReadsOwnPast = days, len(from) == 0
	return *p
}

func TestBalanceRunsInOrder(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	w.mustSchedule(w.addLookingBack("balance", 1))
	w.backfill("balance", 2, 3, 4)
	w.awaitStates("balance", "pending pending")
	w.backfill("balance", 0, 1, 4)
	w.awaitRebuild(4)
	w.expectVersions("balance=4")

	w.SetRevision("balance", day(1), 1)
	w.backfill("balance", 1, 1, 1)
	w.awaitRebuild(4)
	w.expectVersions("balance=7")

	w.SetRevision("balance", day(2), 1)
	w.WaitSucceeded(w.submitPartition(w.pipelines[0], day(2)))
	w.awaitRebuild(4)
	w.expectVersions("balance=9")

	w.SetRevision("balance", day(1), -1)
	w.backfill("balance", 1, 3, 4)
	w.awaitStates("balance", "succeeded failed pending pending")
	stopped, err := w.schedules().StopBackfill(w.Context(), &v1.StopBackfillRequest{Herd: herd, Name: "balance"})
	if err != nil || stopped.Withdrawn != 2 {
		t.Errorf("StopBackfill = %v, %v; want two partitions", stopped, err)
	}
	w.awaitStates("balance", "succeeded failed succeeded succeeded")
}

func TestRollingTotalFollowsEarlierDays(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	w.mustSchedule(w.add("raw", plan.ByDay, ""), w.addLookingBack("rolling", 2, "raw"), w.add("report", "", "", "rolling"))
	w.backfill("raw", 0, 5, 4)
	w.awaitRebuild(6)
	w.expectVersions("raw=6 rolling=6 report=1")
	w.SetRevision("raw", day(1), 1)
	w.backfill("raw", 1, 1, 1)
	w.awaitRebuild(6)
	w.expectVersions("raw=7 rolling=9 report=2")
}

// After any corrections and backfills, each table equals one computation over all inputs.
func TestRandomCorrections(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const days = 8
	random := rand.New(rand.NewPCG(testenv.Uint(t, "RUNINK_SEED", 1), 0))
	w := newWarehouse(inprocess.OneNode(t))
	w.mustSchedule(w.add("raw", plan.ByDay, ""), w.addLookingBack("balance", 2), w.addLookingBack("rolling", 3, "raw", "balance"),
		w.addLookingBack("total", plan.UnlimitedReach, "rolling"), w.add("weekly", plan.ByWeek, "", "total"))
	w.backfill("raw", 0, days-1, 3)
	w.backfill("balance", 0, days-1, 3)
	for revision := range int(testenv.Uint(t, "RUNINK_CASES", 6)) {
		if random.IntN(2) == 0 {
			w.awaitRebuild(days)
		}
		name, first := []string{"raw", "balance"}[random.IntN(2)], random.IntN(days)
		w.SetRevision(name, day(first), revision+1)
		w.backfill(name, first, first+random.IntN(days-first), 1+random.IntN(3))
	}
	w.awaitRebuild(days)
}
