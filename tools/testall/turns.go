package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// turns are long tests, most of them of whole machines, that take turns, because all of them together take longer
// than the half hour that `make test` may on two processors. Every run has the tests of one turn, beside all that are not
// listed here; `make test-all` has every turn. A subtest is named after its test, as in go test -run.
//
// A test goes where it keeps the turns about as long as each other.
var turns = [][]string{
	{
		"TestDisk", "TestWrongClocks", "TestRotateSecretsUnderLoad", "TestWipedNodeWaits", "TestWaysOutOfASlice",
		"TestBenchmarksPage",
		"TestLeaderPowerCutDuringRun/seed 0",
	},
	{
		"TestInstall", "TestInstallFromArchive", "TestEditedMenu", "TestRotateRoot",
		"TestExcessIsReportedAndHarmsNobody", "TestAllNodesOffForTwoDays",
		"TestLeaderPowerCutDuringRun/seed 3",
	},
	{
		"TestISO", "TestPackages", "TestCtrlCLeavesNothingBehind", "TestThirtyExitsWhileAgentsAndServersDie",
		"TestLeaderPowerCutDuringRun/seed 4",
	},
	{
		"TestGoInstall", "TestRotateAuthority", "TestDrainMovesWork", "TestReproducible",
		"TestLeaderPowerCutDuringRun/seed 2",
	},
	{
		"TestNetworkBoot", "TestDamagedMedium", "TestDisturbedMachines",
		"TestLeaderPowerCutDuringRun/seed 1",
	},
	{
		"TestComingFromSlurm", "TestWorkflowEngines", "TestBadDaysOfTheQueue",
	},
	{
		"TestRunsBySchedule", "TestShopOnTheCluster", "TestJobsOnBadDays",
	},
	{
		"TestJoinUnderSystemd",
	},
}

// everyTurn runs all of them.
const everyTurn = -1

// turnOf is the turn of a commit. The day of the commit chooses it, so that all clones test the same, and the
// turns change from day to day.
func turnOf(commit time.Time) int { return int(commit.Unix()/(24*60*60)) % len(turns) }

// todays is the turn of the commit that is checked out.
func todays(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, "git", "log", "-1", "--format=%ct").Output()
	if err != nil {
		return 0, fmt.Errorf("read the time of the commit that is tested: %w", err)
	}
	seconds, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read the time of the commit that is tested: %w", err)
	}
	return turnOf(time.Unix(seconds, 0)), nil
}

// notIn are patterns for go test -skip: the tests of all turns but one.
func notIn(turn int) []string {
	var patterns []string
	for i, tests := range turns {
		if turn == everyTurn || i == turn {
			continue
		}
		for _, t := range tests {
			patterns = append(patterns, "^"+strings.ReplaceAll(t, "/", "$/^")+"$")
		}
	}
	return patterns
}

// later reports whether a test is in another turn than this run's.
func later(turn int, test string) bool { return slices.Contains(notIn(turn), "^"+test+"$") }
