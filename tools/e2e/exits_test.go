//go:build cluster

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/logtime"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// faultArgs returns the kernel arguments that arm fault injection points on a node of the shared cluster. Each fault
// applies only to the herd of one test, so it does not affect other tests. The herds and their faults are:
//
//   - retry: a server exits after committing its second submission.
//   - exits: servers exit after a number of submissions. Agents exit while forwarding log lines, or just before or
//     after recording a slice's exit. PID 1 restarts them with the faults armed again.
//   - cut: the leader delays a commit long enough for a busy host to run four CLI commands.
//   - fencing: the agent on n3 is stopped shortly after a slice starts running. It stays stopped until after the
//     slice has been replaced, and then resumes as if nothing had happened.
func faultArgs(node string, timeScale float64) string {
	stop := time.Duration(18 * timeScale * float64(time.Second)) // longer than the leader's wait for a lost node, (L+K)(1+ε) = 15.15 s
	agent := map[string]string{
		"n1": "agent.log.moved(exits)=exit@350",
		"n2": "agent.exit.known(exits)=exit@16",
		"n3": "agent.exit.recorded(exits)=exit@18;agent.slice.running(fencing)=delay:3s,stop:" + stop.String() + "@1",
	}
	return "RUNINK_FAULT=runs.commit.before(" + cutHerd + ")=delay:8s;runs.submit.committed(retry)=exit@2;runs.submit.committed(exits)=exit@12;" + agent[node]
}

var bundleCache struct {
	sync.Mutex
	bundles map[string]string
}

// bundleFor returns the bundle for testdata/exits/NAME.dsl, building it on first use.
func bundleFor(ctx context.Context, t *testing.T, c *vm.Cluster, name string) string {
	t.Helper()
	bundleCache.Lock()
	defer bundleCache.Unlock()
	if b := bundleCache.bundles[name]; b != "" {
		return b
	}
	return buildBundle(ctx, t, c, name, filepath.Join("testdata", "exits", name+".dsl"))
}

// bundlePinnedTo returns a bundle of testdata/exits/exits.dsl that is pinned to one node and has no time limit. It
// builds the bundle on first use.
func bundlePinnedTo(ctx context.Context, t *testing.T, c *vm.Cluster, node string) string {
	t.Helper()
	bundleCache.Lock()
	defer bundleCache.Unlock()
	name := "exits-" + node
	if b := bundleCache.bundles[name]; b != "" {
		return b
	}
	dir := filepath.Join(t.TempDir(), name)
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "exits"))); err != nil {
		t.Fatal(err)
	}
	dsl := filepath.Join(dir, "exits.dsl")
	replaceInFile(t, dsl, "time=80s", fmt.Sprintf(`label=["node=%s"]`, node))
	return buildBundle(ctx, t, c, name, dsl)
}

// replaceInFile replaces all occurrences of text in a file. It fails the test if there are none.
func replaceInFile(t *testing.T, file, text, replacement string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(b, []byte(text)) {
		t.Fatalf("%s does not contain %q", file, text)
	}
	if err := os.WriteFile(file, bytes.ReplaceAll(b, []byte(text), []byte(replacement)), 0o644); err != nil {
		t.Fatal(err)
	}
}

// buildBundle builds a pipeline and caches the bundle's path. The caller must hold the lock of bundleCache.
func buildBundle(ctx context.Context, t *testing.T, c *vm.Cluster, name, dsl string) string {
	t.Helper()
	out := filepath.Join(shared.Dir(), name+".bundle")
	if _, err := c.Run(ctx, "build", dsl, "--out", out); err != nil {
		t.Fatal(err)
	}
	if bundleCache.bundles == nil {
		bundleCache.bundles = map[string]string{}
	}
	bundleCache.bundles[name] = out
	return out
}

// startRun submits a bundle from testdata/exits and returns the run ID. exitMode is the value of the pipeline's
// parameter "how".
func startRun(ctx context.Context, c *vm.Cluster, bundle, herd, exitMode string, args ...string) (string, error) {
	out, err := c.Run(ctx, append([]string{
		"run", bundle, "--herd", herd, "--param", "how=" + exitMode,
		"--input", "orders=" + filepath.Join("testdata", "exits", "orders.jsonl"),
	}, args...)...)
	return strings.TrimSpace(out), err
}

// runResult holds the result of a finished run, including the retry counts and exit statuses that runState omits.
type runResult struct {
	State   string `json:"state"`
	Reason  string `json:"reason"`
	Regions []struct {
		Epoch   string `json:"epoch"`
		Retries int    `json:"retries"`
		Slices  []struct {
			Name   string `json:"name"`
			Node   string `json:"node"`
			Status struct {
				Phase string `json:"phase"`
				Exit  struct {
					Reason  string `json:"reason"`
					Code    int    `json:"code"`
					Signal  int    `json:"signal"`
					Message string `json:"message"`
				} `json:"exit"`
			} `json:"status"`
		} `json:"slices"`
	} `json:"regions"`
}

// awaitEnd polls a run until it reaches any terminal state.
func awaitEnd(ctx context.Context, c *vm.Cluster, id string) (*runResult, error) {
	var r runResult
	err := wait.Until(ctx, "the end of run "+id, func() error {
		r = runResult{}
		if err := c.CLI.JSON(ctx, &r, "ps", id); err != nil {
			return err
		}
		if r.State != "succeeded" && r.State != "failed" && r.State != "cancelled" {
			return fmt.Errorf("the run is %s", r.State)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &r, nil
}

// attemptEvent is a keeper log line that reports the start or the end of a slice attempt.
type attemptEvent struct {
	at      time.Duration // on the harness's clock
	node    string
	started bool // false if the attempt ended
	slice   string
	epoch   int
	reason  string
}

var attemptEventLine = regexp.MustCompile(`keeper: .*msg="slice (started|ended|frozen|thawed)".* slice=([a-z0-9]+)/(\S+)@(\d+)(?: .*reason=(\w+))?`)

// consoleLines returns a node's console lines after a mark, with the times at which the node logged them.
func consoleLines(c *vm.Cluster, node string, from qemu.Mark) []qemu.Line {
	return logtime.Lines(c.Machine(node).Console.Since(0), logtime.Boots(c.Journal, node))[from:]
}

// attemptEvents returns the keepers' events for a run from all consoles, in chronological order. The latest events
// may not have arrived yet; see awaitAttemptEvents. A slice that was frozen and never thawed ended when it froze.
func attemptEvents(c *vm.Cluster, run string) []attemptEvent {
	var events []attemptEvent
	frozen := map[string]attemptEvent{}
	for _, n := range c.Names() {
		for _, l := range consoleLines(c, n, 0) {
			m := attemptEventLine.FindStringSubmatch(l.Text)
			if m == nil || m[2] != run {
				continue
			}
			epoch, err := strconv.Atoi(m[4])
			if err != nil {
				continue // the epoch overflows an int, so the line is not from a keeper
			}
			id := m[3] + "@" + m[4]
			event := attemptEvent{l.At, n, m[1] == "started", m[3], epoch, m[5]}
			switch _, isFrozen := frozen[id]; {
			case m[1] == "frozen":
				frozen[id] = event
			case m[1] == "thawed":
				delete(frozen, id)
			case !isFrozen || event.started:
				events = append(events, event)
			}
		}
	}
	events = slices.AppendSeq(events, maps.Values(frozen))
	slices.SortStableFunc(events, func(a, b attemptEvent) int { return int(a.at - b.at) })
	return events
}

// consoleMarks returns the current position of every node's console.
func consoleMarks(c *vm.Cluster) map[string]qemu.Mark {
	m := map[string]qemu.Mark{}
	for _, n := range c.Names() {
		m[n] = c.Machine(n).Console.Mark()
	}
	return m
}

// countLinesSince counts the lines that match re on all consoles, starting at the given marks.
func countLinesSince(c *vm.Cluster, marks map[string]qemu.Mark, re *regexp.Regexp) int {
	n := 0
	for name, m := range marks {
		for _, l := range c.Machine(name).Console.Since(m) {
			if re.MatchString(l.Text) {
				n++
			}
		}
	}
	return n
}

// exitCase is one way for a slice to exit, together with the expected report.
type exitCase struct {
	mode         string
	reason       string
	code, signal int
	message      string
	attempts     int
}

// exitCases returns thirty distinct cases. Failures that a retry might fix are attempted four times.
func exitCases() []exitCase {
	const tries = 4
	cases := []exitCase{
		{mode: "ok", reason: "success", attempts: 1},
		{mode: "forever", reason: "time_limit", code: -1, signal: 9, attempts: 1},
		{mode: "oom", reason: "oom", code: -1, signal: 9, attempts: tries},
		{mode: "threads", reason: "pids_limit", code: 2, attempts: tries},
	}
	for _, code := range []int{0, 3, 42, 127, 255} {
		cases = append(cases, exitCase{mode: fmt.Sprintf("exit:%d", code), reason: "exit", code: code, attempts: tries})
	}
	for _, sig := range []int{4, 5, 7, 9, 11, 31} {
		cases = append(cases, exitCase{mode: fmt.Sprintf("signal:%d", sig), reason: "signal", code: -1, signal: sig, attempts: tries})
	}
	for i := range 15 {
		text := fmt.Sprintf("refusal %d", i)
		cases = append(cases, exitCase{mode: "fail:" + text, reason: "exit", code: 1, message: text, attempts: 1})
	}
	return cases
}

// Thirty slices exit in thirty different ways while agents and servers crash. Each exit must have a distinct report
// and be counted once. Each line that the slices printed must appear in the logs once, in order.
//
//test:covers agent controlplane/runs slice/keeper
func TestThirtyExitsWhileAgentsAndServersDie(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	if _, err := c.Run(ctx, "herd", "put", "exits"); err != nil {
		t.Fatal(err)
	}
	bundle := bundleFor(ctx, t, c, "exits")
	marks := consoleMarks(c)
	cases := exitCases()
	if len(cases) != 30 {
		t.Fatalf("got %d exit cases, want 30", len(cases))
	}
	ids, results := make([]string, len(cases)), make([]*runResult, len(cases))
	const followedCase = 5 // the case that exits with code 3, four times
	var follower *logFollower
	var g errgroup.Group
	g.SetLimit(3) // concurrent clients
	for i, e := range cases {
		g.Go(func() (err error) {
			if ids[i], err = startRun(ctx, c, bundle, "exits", e.mode); err == nil && i == followedCase {
				follower = followLogs(ctx, c, ids[i])
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	for i := range cases {
		var err error
		if results[i], err = awaitEnd(ctx, c, ids[i]); err != nil {
			t.Fatal(err)
		}
	}
	agentCrashes := countLinesSince(c, marks, regexp.MustCompile(`agent: fault: agent\.\S+\(exits\): exit`))
	serverCrashes := countLinesSince(c, marks, regexp.MustCompile(`server: fault: runs\.\S+\(exits\): exit`))
	t.Logf("%d agents and %d servers crashed during the test", agentCrashes, serverCrashes)
	if agentCrashes < 3 || serverCrashes < 1 {
		t.Errorf("%d agents and %d servers crashed, want at least 3 agents and 1 server", agentCrashes, serverCrashes)
	}
	follower.check(ctx, t, c, ids[followedCase], results[followedCase].Regions[0].Epoch, cases[followedCase].mode)
	modeByReport := map[string]string{}
	for i, e := range cases {
		t.Run(e.mode, func(t *testing.T) {
			r := results[i]
			if want := map[bool]string{true: "succeeded", false: "failed"}[e.reason == "success"]; r.State != want {
				t.Errorf("run state = %s (reason: %s), want %s", r.State, r.Reason, want)
			}
			reg := r.Regions[0]
			x := reg.Slices[0].Status.Exit
			if x.Reason != e.reason || x.Code != e.code || x.Signal != e.signal || !strings.Contains(x.Message, e.message) {
				t.Errorf("exit status = %+v, want %+v", x, e)
			}
			// An exit that was counted twice would have used up a retry. A lost exit would have left the run
			// waiting, or caused an extra attempt.
			tries := e.attempts
			if e.reason == "success" {
				tries = 0
			}
			if reg.Retries != tries {
				t.Errorf("retry count = %d, want %d", reg.Retries, tries)
			}
			b, err := json.Marshal(x)
			if err != nil {
				t.Fatal(err)
			}
			if otherMode, dup := modeByReport[string(b)]; dup {
				t.Errorf("the exit report is identical to that of %s: %s", otherMode, b)
			}
			modeByReport[string(b)] = e.mode
			checkAttempts(ctx, t, c, ids[i], reg.Epoch, e)
			for _, l := range attemptEvents(c, ids[i]) {
				if !l.started {
					checkLogLines(ctx, t, c, ids[i], e.mode, l, 40)
				}
			}
		})
	}
}

// nodeLoss records when the leader declared a node lost, on the harness's clock.
type nodeLoss struct {
	at   time.Duration
	node string
}

var nodeLostLine = regexp.MustCompile(`server: .*msg="node lost" node=(\S+)`)

// nodeLosses returns the node losses that are logged on all consoles.
func nodeLosses(c *vm.Cluster) []nodeLoss {
	var losses []nodeLoss
	for _, n := range c.Names() {
		for _, l := range consoleLines(c, n, 0) {
			if m := nodeLostLine.FindStringSubmatch(l.Text); m != nil {
				losses = append(losses, nodeLoss{l.At, m[1]})
			}
		}
	}
	return losses
}

// checkAttempts uses the keepers' logs to check that no attempt ran twice, that each attempt ended before the next
// started, and that the expected number of attempts exited on their own.
//
// A busy node may lose its lease during the test. Attempts that are killed as a result are not counted. An attempt
// may also exit on its own just before its node is declared lost, so that the exit is never reported. The check
// allows for such an extra exit only if the node was declared lost before the next attempt started.
func checkAttempts(ctx context.Context, t *testing.T, c *vm.Cluster, id, epoch string, e exitCase) {
	t.Helper()
	events, lostNodes := finalAttemptEvents(ctx, t, c, id, epoch), nodeLosses(c)
	exits, unreported, lastEpoch := 0, 0, 0
	var startedAt time.Duration
	for i, l := range events {
		if l.started != (i%2 == 0) || l.started && l.epoch <= lastEpoch || !l.started && l.epoch != lastEpoch || l.slice != "act" {
			t.Fatalf("attempts overlap or ran twice: %+v", events)
		}
		lastEpoch = l.epoch
		if l.started {
			startedAt = l.at
			continue
		}
		if l.reason == "fenced" || l.reason == "killed" {
			continue
		}
		exits++
		if i+1 < len(events) && slices.ContainsFunc(lostNodes, func(g nodeLoss) bool { return g.node == l.node && g.at > startedAt && g.at < events[i+1].at }) {
			unreported++
		}
	}
	if exits < e.attempts || exits > e.attempts+unreported || len(events)%2 != 0 {
		t.Errorf("got %d exits, of which %d may not have reached the leader; want %d: %+v", exits, unreported, e.attempts, events)
	}
}

// checkLogLines checks the log of the attempt that ended with endEvent. The log must have all lines if the attempt
// exited on its own, or a prefix of them if it was killed. The lines must be in order, without duplicates.
func checkLogLines(ctx context.Context, t *testing.T, c *vm.Cluster, id, exitMode string, endEvent attemptEvent, wantLines int) {
	t.Helper()
	out, err := c.Run(ctx, "logs", id, "act", "--epoch", strconv.Itoa(endEvent.epoch))
	if err != nil {
		t.Error(err)
		return
	}
	n := 0
	for _, text := range stepLines(out, exitMode) {
		if n++; text != fmt.Sprintf("%s line %d", exitMode, n) {
			t.Errorf("attempt %d: line %d = %q, want \"%s line %d\"", endEvent.epoch, n, text, exitMode, n)
			return
		}
	}
	killed := endEvent.reason == "fenced" || endEvent.reason == "killed"
	if n != wantLines && (!killed || n > wantLines) {
		t.Errorf("attempt %d (exit reason %s): got %d lines, want %d:\n%s", endEvent.epoch, endEvent.reason, n, wantLines, out)
	}
}

// stepLines returns the log lines that the step Act printed. It omits the runtime's own lines.
func stepLines(log, exitMode string) []string {
	var all []string
	for line := range strings.Lines(log) {
		if text := strings.TrimSuffix(line, "\n"); strings.HasPrefix(text, exitMode+" line ") {
			all = append(all, text)
		}
	}
	return all
}

// logFollower runs `runink logs -f` for one slice.
type logFollower struct {
	out  bytes.Buffer
	done chan error
}

func followLogs(ctx context.Context, c *vm.Cluster, id string) *logFollower {
	f := &logFollower{done: make(chan error, 1)}
	cmd := c.CLI.Cmd(ctx, "logs", "-f", id, "act")
	cmd.Stdout, cmd.Stderr = &f.out, &f.out
	go func() { f.done <- cmd.Run() }()
	return f
}

// check waits for the command to exit, and verifies what it printed across restarts of the slice, agents and
// servers. The output must start with the log of the attempt that was current when the command started, followed by
// the logs of all later attempts, without duplicates.
func (f *logFollower) check(ctx context.Context, t *testing.T, c *vm.Cluster, id, epoch, exitMode string) {
	t.Helper()
	if err := <-f.done; err != nil {
		t.Fatalf("logs -f: %v\n%s", err, &f.out)
	}
	var want []string
	var attemptStarts []int // index in want of each attempt's first line
	for _, l := range finalAttemptEvents(ctx, t, c, id, epoch) {
		if l.started {
			continue
		}
		out, err := c.Run(ctx, "logs", id, "act", "--epoch", strconv.Itoa(l.epoch))
		if err != nil {
			t.Fatal(err)
		}
		attemptStarts = append(attemptStarts, len(want))
		want = append(want, stepLines(out, exitMode)...)
	}
	got := stepLines(f.out.String(), exitMode)
	firstAttempt := slices.IndexFunc(attemptStarts, func(b int) bool { return slices.Equal(got, want[b:]) })
	if firstAttempt < 0 || firstAttempt == len(attemptStarts)-1 {
		t.Errorf("logs -f printed %d lines, but the logs of %d attempts have %d:\n%s", len(got), len(attemptStarts), len(want), &f.out)
	}
}

// The leader's server crashes after committing a submission but before responding. The client must retry
// automatically and receive the committed run, and no duplicate run may be created.
//
//test:covers controlplane/apiserver controlplane/barn internal/apiclient
func TestServerDiesBetweenCommitAndReply(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	if _, err := c.Run(ctx, "herd", "put", "retry"); err != nil {
		t.Fatal(err)
	}
	bundle := bundleFor(ctx, t, c, "exits")
	crashLine := regexp.MustCompile(`server: fault: runs\.submit\.committed\(retry\): exit`)
	wantRuns := map[string]bool{}
	for i := 0; ; i++ {
		if i == 6 {
			t.Fatal("no server crashed on its second submission")
		}
		marks := consoleMarks(c)
		request := fmt.Sprintf("e2e-retry-%d-%d", os.Getpid(), i)
		id, err := startRun(ctx, c, bundle, "retry", "ok", "--request-id", request)
		if err != nil {
			t.Fatal(err)
		}
		if wantRuns[id] {
			t.Errorf("run %s was returned for two requests", id)
		}
		wantRuns[id] = true
		if countLinesSince(c, marks, crashLine) == 0 {
			continue // this was the server's first submission
		}
		retriedID, err := startRun(ctx, c, bundle, "retry", "ok", "--request-id", request)
		if err != nil {
			t.Fatal(err)
		}
		if retriedID != id {
			t.Errorf("a repeated request must return the same run: first got %s, then %s", id, retriedID)
		}
		break
	}
	var list struct {
		Runs []struct {
			ID string `json:"id"`
		} `json:"runs"`
	}
	if err := c.CLI.JSON(ctx, &list, "ps", "--all", "--herd", "retry"); err != nil {
		t.Fatal(err)
	}
	if len(list.Runs) != len(wantRuns) {
		t.Errorf("ps lists %d runs, want %d", len(list.Runs), len(wantRuns))
	}
	for id := range wantRuns {
		awaitRun(ctx, t, c, id, "success", succeeded)
	}
}
