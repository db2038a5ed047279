//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// A node's agent is stopped (SIGSTOP) while the node runs a slice, and its network link is cut. The slice must be
// frozen before its replacement starts, as measured on the harness's clock. The link is then restored and the agent
// resumes. The region must never have two live attempts, and the run must produce its output once.
//
//test:covers agent controlplane/runs slice/keeper internal/node/fence
func TestLinkCutWithStoppedAgent(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	if _, err := c.Run(ctx, "herd", "put", "fencing"); err != nil {
		t.Fatal(err)
	}
	if leader(ctx, t, c) == "n3" {
		// Moving the leader off n3 is not required. It avoids an election, after which the new leader would start
		// the wait for the lost node again.
		if _, err := c.Run(ctx, "cluster", "transfer-leadership", "n1"); err != nil {
			t.Fatal(err)
		}
	}
	bundle := bundleFor(ctx, t, c, "wide")
	marks := consoleMarks(c)
	n3 := c.Machine("n3").Console
	// The slice must wait long enough for the first attempt to outlive its lease, and for the second attempt to be
	// still running when the stopped agent resumes.
	id, err := startRun(ctx, c, bundle, "fencing", scaledWaitParam(ctx, t, c, 22*time.Second, 80))
	if err != nil {
		t.Fatal(err)
	}
	stopLine, _, err := n3.Wait(ctx, marks["n3"], regexp.MustCompile(`agent: fault: agent\.slice\.running\(fencing\): delay:3s,stop`))
	if err != nil {
		t.Fatal(err)
	}
	r, err := ps(ctx, c, id)
	if err != nil {
		t.Fatal(err)
	}
	slicesOnN3 := 0
	for _, s := range r.Regions[0].Slices {
		if s.Node == "n3" {
			slicesOnN3++
		}
	}
	if slicesOnN3 == 0 || slicesOnN3 == len(r.Regions[0].Slices) {
		t.Fatalf("%d of %d slices are on n3, want some but not all", slicesOnN3, len(r.Regions[0].Slices))
	}
	c.Port("n3").Cut(true)
	healed := false
	t.Cleanup(func() {
		if !healed {
			c.Port("n3").Cut(false)
		}
	})

	// Restore the link only after all replacements have started.
	eventsAtReplacement := awaitAttemptEvents(ctx, t, c, id, "the second attempt", func(all []attemptEvent) bool {
		return countEvents(all, true, 2) == len(r.Regions[0].Slices)
	})
	healMark := n3.Mark()
	c.Port("n3").Cut(false)
	healed = true
	firstStart, lastEnd, fenced := time.Duration(-1), time.Duration(-1), 0
	for _, l := range eventsAtReplacement {
		switch {
		case l.epoch == 2 && l.started && firstStart < 0:
			firstStart = l.at
		case l.epoch == 1 && !l.started:
			lastEnd = max(lastEnd, l.at)
			if l.node == "n3" && l.reason == "fenced" {
				fenced++
			}
		}
		if l.epoch == 2 && l.node == "n3" {
			t.Errorf("a replacement started on the disconnected node: %+v", l)
		}
	}
	if fenced != slicesOnN3 {
		t.Errorf("only %d of %d slices on n3 were fenced before the replacements started: %+v", fenced, slicesOnN3, eventsAtReplacement)
	}
	if countEvents(eventsAtReplacement, false, 1) != len(r.Regions[0].Slices) || lastEnd > firstStart {
		t.Errorf("the first attempt ended at %s, but the second started at %s: %+v", lastEnd, firstStart, eventsAtReplacement)
	}
	// The assignments to agents must follow the same order as the keepers' events.
	assigned := regexp.MustCompile(`agent: .*msg="slice assigned" slice=` + id + `/\S+@2`)
	for _, n := range c.Names() {
		for _, l := range consoleLines(c, n, marks[n]) {
			if assigned.MatchString(l.Text) && l.At < lastEnd {
				t.Errorf("%s was assigned a replacement at %s, before the last old slice ended at %s", n, l.At, lastEnd)
			}
		}
	}
	t.Logf("agent stopped at %s, last slice ended at %s, first replacement started at %s", stopLine.At, lastEnd, firstStart)

	// The agent resumes with its old state and establishes a new session.
	if _, _, err := n3.Wait(ctx, healMark, regexp.MustCompile(`agent: .*msg=agent state=ready `)); err != nil {
		t.Fatal(err)
	}
	finishedRun := awaitRun(ctx, t, c, id, "success", succeeded)
	if finishedRun.Regions[0].Epoch != "2" {
		t.Errorf("the run succeeded in epoch %s, want 2", finishedRun.Regions[0].Epoch)
	}
	all := awaitAttemptEvents(ctx, t, c, id, "all slices to end", func(all []attemptEvent) bool {
		return countEvents(all, false, 2) == len(r.Regions[0].Slices)
	})
	if len(all) != 4*len(r.Regions[0].Slices) {
		t.Errorf("want a start and an end for two attempts of every slice; the keepers logged %+v", all)
	}
	if firstReplacement := slices.IndexFunc(all, func(l attemptEvent) bool { return l.epoch == 2 && l.started }); countEvents(all[:firstReplacement], false, 1) != len(r.Regions[0].Slices) {
		t.Errorf("two attempts were alive at the same time: %+v", all)
	}
	checkOutputRows(ctx, t, c, id)
}

// waitParam returns the value of the parameter "how" that makes a slice wait until d from now.
func waitParam(d time.Duration) string {
	return fmt.Sprintf("until:%d", time.Now().Add(d).UnixMilli())
}

// scaledWaitParam is like waitParam, but adapts the wait to the host's speed, because tests run CLI commands while
// the slice waits. The wait is d, scaled for emulation, or the time that the given number of commands currently
// takes, whichever is longer.
func scaledWaitParam(ctx context.Context, t *testing.T, c *vm.Cluster, d time.Duration, commands int) string {
	t.Helper()
	began := time.Now()
	if _, err := c.Run(ctx, "node", "list"); err != nil {
		t.Fatal(err)
	}
	return waitParam(max(c.Scaled(d), time.Duration(commands)*time.Since(began)))
}

// checkOutputRows checks that a run's output contains each of the three input rows exactly once.
func checkOutputRows(ctx context.Context, t *testing.T, c *vm.Cluster, id string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "done.jsonl")
	if _, err := c.Run(ctx, "artifact", "get", id+"/done", "-o", out); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	if want := "{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n"; string(got) != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}

func countEvents(all []attemptEvent, started bool, epoch int) int {
	n := 0
	for _, l := range all {
		if l.started == started && l.epoch == epoch {
			n++
		}
	}
	return n
}

// awaitAttemptEvents polls the consoles until ok accepts the run's events.
func awaitAttemptEvents(ctx context.Context, t *testing.T, c *vm.Cluster, id, what string, ok func([]attemptEvent) bool) []attemptEvent {
	t.Helper()
	var all []attemptEvent
	wait.For(ctx, t, what, func() error {
		if all = attemptEvents(c, id); !ok(all) {
			return fmt.Errorf("the keepers logged %+v", all)
		}
		return nil
	})
	return all
}

// finalAttemptEvents returns all events of a run that finished in the given epoch.
func finalAttemptEvents(ctx context.Context, t *testing.T, c *vm.Cluster, id, epoch string) []attemptEvent {
	t.Helper()
	return awaitAttemptEvents(ctx, t, c, id, "the end of attempt "+epoch, func(all []attemptEvent) bool {
		return slices.ContainsFunc(all, func(l attemptEvent) bool { return !l.started && strconv.Itoa(l.epoch) == epoch })
	})
}

// Two runs each need sixty per cent of the cluster's CPUs. One run must wait, and `runink explain` must give the
// reason. Both runs must finish, and neither may ever be partially placed.
//
//test:covers controlplane/scheduler controlplane/runs
func TestTwoRunsCompeteForCPUs(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	if _, err := c.Run(ctx, "herd", "put", "wide"); err != nil {
		t.Fatal(err)
	}
	checkSixtyPercent(ctx, t, c, 4*810)
	bundle := bundleFor(ctx, t, c, "wide")
	exitMode := scaledWaitParam(ctx, t, c, 4*time.Second, 20)
	var ids [2]string
	for i := range ids {
		var err error
		if ids[i], err = startRun(ctx, c, bundle, "wide", exitMode); err != nil {
			t.Fatal(err)
		}
	}
	explanation, samples := "", 0
	for done := 0; done < len(ids); {
		done = 0
		for _, id := range ids {
			r, err := ps(ctx, c, id)
			if err != nil {
				t.Fatal(err)
			}
			samples++
			placed := 0
			for _, s := range r.Regions[0].Slices {
				if s.Node != "" {
					placed++
				}
			}
			if placed != 0 && placed != len(r.Regions[0].Slices) {
				t.Errorf("run %s is partially placed: %+v", id, r)
			}
			switch r.State {
			case "succeeded":
				done++
			case "failed", "cancelled":
				t.Fatalf("run %s is %s: %s", id, r.State, r.Reason)
			case "pending":
				if placed == 0 && explanation == "" {
					explanation = pendingReason(ctx, t, c, id)
				}
			}
		}
	}
	t.Logf("%d samples; explanation for the pending run: %s", samples, explanation)
	if explanation == "" {
		t.Error("neither run was seen pending with a reason")
	}
	for _, id := range ids {
		checkOutputRows(ctx, t, c, id)
	}
}

// checkSixtyPercent checks that milliCPU is about sixty per cent of the cluster's CPU capacity.
func checkSixtyPercent(ctx context.Context, t *testing.T, c *vm.Cluster, milliCPU int) {
	t.Helper()
	var list struct {
		Nodes []struct {
			Capacity struct {
				MilliCPU string `json:"milli_cpu"`
			} `json:"capacity"`
		} `json:"nodes"`
	}
	if err := c.CLI.JSON(ctx, &list, "node", "list"); err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, n := range list.Nodes {
		m, err := strconv.Atoi(n.Capacity.MilliCPU)
		if err != nil {
			t.Fatal(err)
		}
		total += m
	}
	if p := float64(milliCPU) / float64(total); p < 0.58 || p > 0.62 {
		t.Fatalf("a run needs %.0f %% of the cluster's %d millicores, want about 60", 100*p, total)
	}
}

// pendingReason returns the cluster's explanation of why a run is pending, or "" if it is no longer pending.
func pendingReason(ctx context.Context, t *testing.T, c *vm.Cluster, id string) string {
	t.Helper()
	var explanation struct {
		Summary string `json:"summary"`
		Reasons []struct {
			Slice, Node, Dimension, Wanted, Available string
		} `json:"reasons"`
	}
	if err := c.CLI.JSON(ctx, &explanation, "explain", id); err != nil {
		t.Fatal(err)
	}
	if len(explanation.Reasons) == 0 {
		return ""
	}
	nodes := map[string]bool{}
	for _, r := range explanation.Reasons {
		if r.Dimension != "cpu" || r.Wanted == "" || r.Available == "" {
			t.Errorf("want a reason for the cpu dimension with wanted and available amounts, got %+v", r)
		}
		nodes[r.Node] = true
	}
	if len(nodes) != len(c.Names()) || !strings.Contains(explanation.Summary, "cpu") {
		t.Errorf("the explanation must list every node and the missing resource: %+v", explanation)
	}
	return explanation.Summary
}
