package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// tally counts results and keeps the output of failures. Concurrent parts share one tally, and the summary is
// printed after the last part has finished.
type tally struct {
	out     io.Writer
	verbose bool
	omitted []omission

	mu sync.Mutex // guards out and the fields below
	results
	retries        []*pendingRetry // see runRetries
	flaky          []failure       // tests that passed on retry, with the output of the first failure
	noRetryReason  string          // why the queued retries were not run
	times          []string
	deferred       []deferredTest
	packageSeconds map[string]float64 // duration of each package that has finished, by full name
	seconds        map[string]float64 // duration of each top-level test, by full name
}

// omission is a task that was not started, or was stopped.
type omission struct {
	task
	why string
}

const (
	slowestCount    = 20 // number of packages, and of tests, whose times are printed at the end
	slowTestSeconds = 10 // a passing test is printed if it takes at least this many seconds
	lastLines       = 40 // lines of a failed test's output to repeat at the end
	maxCauseLines   = 10 // earlier lines to keep as well, if the test itself logged them
)

func newTally(out io.Writer, verbose bool) *tally {
	return &tally{out: out, verbose: verbose, seconds: map[string]float64{}, packageSeconds: map[string]float64{}}
}

func (t *tally) print(text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprint(t.out, text)
}

// failPart counts a part that did not run to completion as a failure.
func (t *tally) failPart(part string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := "part " + part
	t.fail(name, err.Error())
	t.printFailure(name, err.Error())
}

// printFailure prints a failure as soon as it happens. The caller must hold mu.
func (t *tally) printFailure(name, text string) { fmt.Fprintf(t.out, "FAILED %s\n%s\n", name, text) }

// skipReason returns the line of a skipped test's output that explains the skip.
func skipReason(text string) string {
	for line := range strings.Lines(text) {
		if s := strings.TrimSpace(line); s != "" && !strings.HasPrefix(s, "===") && !strings.HasPrefix(s, "---") {
			return s
		}
	}
	return ""
}

var testLogLine = regexp.MustCompile(`^\s*[a-z0-9_]+\.go:\d+: `)

// unverifiedHints explains, by state, what to do about a required test that verified nothing.
var unverifiedHints = map[string]string{
	"not run": "no part ran a test with this name: either it was renamed (update tools/testall/required.go) or its part failed\n",
	"skip":    "the test was skipped, so it verified nothing; see the reason above\n",
}

// abbreviate returns the end of a failed test's output. Many tests end with a long state dump, so it also keeps the
// first few lines that the test logged earlier, which include the cause of the failure.
func abbreviate(text string) string {
	lines := slices.Collect(strings.Lines(text))
	cut := max(0, len(lines)-lastLines)
	var kept []string
	for _, l := range lines[:cut] {
		if testLogLine.MatchString(l) && len(kept) < maxCauseLines {
			kept = append(kept, l)
		}
	}
	if cut > 0 {
		kept = append(kept, fmt.Sprintf("    … %d lines omitted …\n", cut-len(kept)))
	}
	return strings.Join(append(kept, lines[cut:]...), "")
}

func (t *tally) printSlowest(what string, seconds map[string]float64) {
	names := slices.SortedFunc(maps.Keys(seconds), func(a, b string) int { return cmp.Compare(seconds[b], seconds[a]) })
	fmt.Fprintf(t.out, "\nslowest %s:\n", what)
	for _, name := range names[:min(slowestCount, len(names))] {
		fmt.Fprintf(t.out, "  %6.1f s %s\n", seconds[name], name)
	}
}

func (t *tally) recordTime(part string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.out, "== %s took %s\n", part, d.Round(time.Second))
	t.times = append(t.times, fmt.Sprintf("  %-44s %s", part, d.Round(time.Second)))
}

// summary prints the required tests, times, skips, failures and counts, and returns the exit status. allParts means
// that every part was selected. In that case, a required test that was skipped or did not run counts as a failure,
// unless it was deliberately omitted.
func (t *tally) summary(required []requiredTest, allParts bool) int {
	if len(required) > 0 {
		fmt.Fprintln(t.out, "\nguarantees and the tests that verify them:")
	}
	for _, p := range required {
		state := t.byTest[p.test]
		switch {
		case state == "pass" || state == "fail":
		case slices.ContainsFunc(t.omitted, func(o omission) bool { return o.includes(p.test) }):
			state = "omitted"
		case state == "":
			state = "not run"
		}
		fmt.Fprintf(t.out, "  %-8s %-48s %s\n", state, p.test, p.guarantee)
		if allParts && (state == "not run" || state == "skip") {
			t.fail("required test "+p.test, "it verifies: "+p.guarantee+"\n"+unverifiedHints[state])
		}
	}
	if len(t.omitted) > 0 {
		fmt.Fprintln(t.out, "\nomitted (`make test-all ARGS=\"-select changed\"` runs those that failed or changed):")
		for _, o := range t.omitted {
			fmt.Fprintf(t.out, "  %-60s %s\n", o.name(), o.why)
		}
	}
	t.countDeferred()
	if len(t.skips) > 0 {
		slices.Sort(t.skips)
		fmt.Fprintln(t.out, "\nskipped:")
		for _, s := range t.skips {
			fmt.Fprintln(t.out, "  "+s)
		}
	}
	t.printSlowest("packages", t.packageSeconds)
	t.printSlowest("tests", t.seconds)
	fmt.Fprintln(t.out, "\ntimes:")
	for _, s := range t.times {
		fmt.Fprintln(t.out, s)
	}
	for _, f := range t.flaky {
		fmt.Fprintf(t.out, "\nFLAKY %s: it failed, then passed when retried on its own. Output of the failure:\n%s", f.name, abbreviate(f.text))
	}
	if len(t.failures) > 0 {
		// Print failures last and keep them short, because a truncated log keeps only its end.
		for _, f := range t.failures {
			fmt.Fprintf(t.out, "\nFAILED %s\n%s", f.name, abbreviate(f.text))
		}
		fmt.Fprintln(t.out, "\nfailed:")
		for _, f := range t.failures {
			fmt.Fprintln(t.out, "  "+f.name)
		}
	}
	if t.noRetryReason != "" {
		fmt.Fprintf(t.out, "\n%s\n", t.noRetryReason)
	}
	fmt.Fprintln(t.out)
	if len(t.flaky) > 0 {
		fmt.Fprintf(t.out, "%d flaky: %s\n", len(t.flaky), names(t.flaky))
	}
	if len(t.omitted) > 0 {
		fmt.Fprintf(t.out, "%d packages and long tests were omitted\n", len(t.omitted))
	}
	fmt.Fprintf(t.out, "%d passed, %d failed, %d skipped\n", t.passed, t.failed, t.skipped)
	if t.failed > 0 || t.passed == 0 {
		return 1
	}
	return 0
}
