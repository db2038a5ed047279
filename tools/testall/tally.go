package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// tally counts results and keeps the output of what failed. Parts that run side by side share
// it; the summary comes after the last.
type tally struct {
	out     io.Writer
	verbose bool
	leftOut []leftOut

	mu sync.Mutex // guards all below, and out
	results
	held     []*firstTry // see tryAgain
	unsteady []failure   // passed at the second try; the output is of the first
	untried  string      // why nothing that is held got a second try
	times    []string
	packages []packageTime
	seconds  map[string]float64 // how long each test of the top level ran, by its full name
}

// leftOut is a long test that was not chosen.
type leftOut struct {
	longTest
	why string
}

type packageTime struct {
	name    string
	seconds float64
}

const (
	slowest   = 12 // packages whose times are printed at the end
	long      = 10 // seconds, from which on a test that passed is named
	lastLines = 40 // of a failed test's output, printed again at the end
	causes    = 10 // lines before these that a test itself wrote
)

func newTally(out io.Writer, verbose bool) *tally {
	return &tally{out: out, verbose: verbose, seconds: map[string]float64{}}
}

func (t *tally) say(text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprint(t.out, text)
}

// broken counts a part that did not run to its end as a failure.
func (t *tally) broken(part string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := "part " + part
	t.fail(name, err.Error())
	t.sayFailed(name, err.Error())
}

// sayFailed prints a failure as it happens; the caller holds mu.
func (t *tally) sayFailed(name, text string) { fmt.Fprintf(t.out, "FAILED %s\n%s\n", name, text) }

// reason is the line of a skipped test's output that says why.
func reason(text string) string {
	for line := range strings.Lines(text) {
		if s := strings.TrimSpace(line); s != "" && !strings.HasPrefix(s, "===") && !strings.HasPrefix(s, "---") {
			return s
		}
	}
	return ""
}

var ownLine = regexp.MustCompile(`^\s*[a-z0-9_]+\.go:\d+: `)

// unshown says what to do about a proof that is none.
var unshown = map[string]string{
	"not run": "no part ran a test of that name: it may have another name now (then change tools/testall/shown.go), or its part broke\n",
	"skip":    "it was skipped, which shows nothing: its reason stands above\n",
}

// brief is the end of a failed test's output. Many tests end with how everything stood,
// which is long; so what the test itself said before, its reason to fail among it, is kept.
func brief(text string) string {
	lines := slices.Collect(strings.Lines(text))
	cut := max(0, len(lines)-lastLines)
	var kept []string
	for _, l := range lines[:cut] {
		if ownLine.MatchString(l) && len(kept) < causes {
			kept = append(kept, l)
		}
	}
	if cut > 0 {
		kept = append(kept, fmt.Sprintf("    … %d lines left out …\n", cut-len(kept)))
	}
	return strings.Join(append(kept, lines[cut:]...), "")
}

func (t *tally) took(part string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.out, "== %s took %s\n", part, d.Round(time.Second))
	t.times = append(t.times, fmt.Sprintf("  %-26s %s", part, d.Round(time.Second)))
}

// summary prints times, skips, what is shown by which test, and the counts. It returns the
// exit status. whole says that every part was to run: then a proof that did not run, or was
// skipped, is a failure like any other, unless it was left out.
func (t *tally) summary(shown []proof, whole bool) int {
	fmt.Fprintln(t.out, "\nwhat is shown, and by which test:")
	for _, p := range shown {
		state := t.of[p.test]
		switch {
		case state != "":
		case slices.ContainsFunc(t.leftOut, func(l leftOut) bool { return p.test == l.test || p.test == l.name() }):
			state = "left out"
		default:
			state = "not run"
		}
		fmt.Fprintf(t.out, "  %-8s %-48s %s\n", state, p.test, p.what)
		if whole && (state == "not run" || state == "skip") {
			t.fail("proof "+p.test, "it shows that: "+p.what+"\n"+unshown[state])
		}
	}
	if len(t.leftOut) > 0 {
		fmt.Fprintln(t.out, "\nlong tests that were left out (`make test-all ARGS=\"-long changed\"` runs those that have not passed):")
		for _, l := range t.leftOut {
			fmt.Fprintf(t.out, "  %-60s %s\n", l.name(), l.why)
		}
	}
	fmt.Fprintln(t.out, "\ntimes:")
	for _, s := range t.times {
		fmt.Fprintln(t.out, s)
	}
	slices.SortStableFunc(t.packages, func(a, b packageTime) int { return cmp.Compare(b.seconds, a.seconds) })
	fmt.Fprintln(t.out, "  of which packages, the slowest:")
	for _, p := range t.packages[:min(slowest, len(t.packages))] {
		fmt.Fprintf(t.out, "  %6.1f s %s\n", p.seconds, p.name)
	}
	if len(t.skips) > 0 {
		slices.Sort(t.skips)
		fmt.Fprintln(t.out, "\nskipped:")
		for _, s := range t.skips {
			fmt.Fprintln(t.out, "  "+s)
		}
	}
	for _, f := range t.unsteady {
		fmt.Fprintf(t.out, "\nUNSTEADY %s: it failed, and passed when it ran once more, alone. This is how it failed:\n%s", f.name, brief(f.text))
	}
	if len(t.failures) > 0 {
		// Last, and short: of a log that is cut, the end is what stays.
		for _, f := range t.failures {
			fmt.Fprintf(t.out, "\nFAILED %s\n%s", f.name, brief(f.text))
		}
		fmt.Fprintln(t.out, "\nfailed:")
		for _, f := range t.failures {
			fmt.Fprintln(t.out, "  "+f.name)
		}
	}
	if t.untried != "" {
		fmt.Fprintf(t.out, "\n%s\n", t.untried)
	}
	fmt.Fprintln(t.out)
	if len(t.unsteady) > 0 {
		fmt.Fprintf(t.out, "%d unsteady: %s\n", len(t.unsteady), names(t.unsteady))
	}
	fmt.Fprintf(t.out, "%d passed, %d failed, %d skipped\n", t.passed, t.failed, t.skipped)
	if t.failed > 0 || t.passed == 0 {
		return 1
	}
	return 0
}
