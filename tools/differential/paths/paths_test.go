package paths

import (
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/differential/exceptions"
	"github.com/runink/runink/tools/differential/known"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

var update = flag.Bool("update", false, "rewrite the files of known failures")

// report collects the outcomes of cases.
type report struct {
	failures       known.Failures
	tally          exceptions.Tally
	cases, failing int
}

func newReport(t *testing.T) *report {
	r := &report{failures: known.Failures{}}
	t.Cleanup(func() {
		t.Logf("%d cases: %d fail, in %d classes; %v", r.cases, r.failing, len(r.failures), r.tally)
	})
	return r
}

// add records the outcome of the case that e has just checked.
func (r *report) add(e *env, c testCase, outcome error) {
	if errors.Is(outcome, errImpossible) {
		return
	}
	r.cases++
	if x, ok := errors.AsType[excused](outcome); ok {
		r.tally[x.exception]++
		return
	}
	r.tally[exceptions.None]++
	switch s := symptomOf(outcome); {
	case s != "":
		r.failing++
		group, member := c.label()
		class := known.Class{Group: fmt.Sprintf("%s (%s)", group, s), Member: member}
		r.failures[class] = fmt.Sprintf("%.1000v\n%s", outcome, strings.ReplaceAll(strings.Join(e.pipelines, ""), "\n\n", "\n"))
	case outcome != nil:
		e.t.Errorf("cannot run %s: %v", nameOf(c), outcome)
	}
}

// checkSample runs the regressions and a sample of one tier's cases, and compares their failures with a file.
func checkSample(e *env, tier tier, file string, others ...testCase) {
	// The sample depends on names, so that a new type or store does not change the rest of it.
	cases := filter(sweep(e.columns), func(c testCase) bool {
		return crc32.ChecksumIEEE([]byte(nameOf(c)))%23 == 0 || slices.Contains(regressions, nameOf(c))
	})
	for seed := range uint64(50) {
		cases = append(cases, randomCase(seed, e.columns))
	}
	r := newReport(e.t)
	for _, c := range append(cases, others...) {
		if c.tier() == tier {
			r.add(e, c, c.check(e))
		}
	}
	e.must(r.failures.Check(file, *update))
}

// TestPaths runs a sample, unless RUNINK_MATCH or RUNINK_CASES selects the long form.
func TestPaths(t *testing.T) {
	testenv.Needs(t, "DuckDB and PostgreSQL")
	if os.Getenv("RUNINK_MATCH")+os.Getenv("RUNINK_CASES") != "" {
		soak(t)
		return
	}
	checkSample(newEnv(t), brief, "testdata/known.txt", wholePaths...)
}

func TestArrowPaths(t *testing.T) {
	servers.Python(t)
	checkSample(newEnv(t), withPyArrow, "testdata/known-pyarrow.txt")
}

// soak ignores the known failures. It runs the cases of the sweep whose names match RUNINK_MATCH, and then RUNINK_CASES
// random ones from RUNINK_SEED. It shrinks the first RUNINK_DIFFERENCES random failures, and then stops.
func soak(t *testing.T) {
	match := os.Getenv("RUNINK_MATCH")
	random := int(testenv.Uint(t, "RUNINK_CASES", 0))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	e := newEnv(t)
	pattern, err := regexp.Compile(match)
	e.must(err)
	r := newReport(t)
	for _, c := range append(sweep(e.columns), wholePaths...) {
		if match != "" && pattern.MatchString(nameOf(c)) {
			r.add(e, c, c.check(e))
		}
	}
	maxCases := r.cases + random
	maxFailing := r.failing + int(testenv.Uint(t, "RUNINK_DIFFERENCES", 100))
	for seed := testenv.Uint(t, "RUNINK_SEED", 1); r.cases < maxCases && r.failing < maxFailing; seed++ {
		c := randomCase(seed, e.columns)
		outcome := c.check(e)
		if s := symptomOf(outcome); s != "" {
			t.Errorf("RUNINK_SEED=%d RUNINK_CASES=1: %s: %.200v", seed, nameOf(c), outcome)
			c = shrink(e, c, s)
			outcome = c.check(e)
		}
		r.add(e, c, outcome)
	}
	for _, class := range r.failures.Classes() {
		t.Errorf("%s\n%s", class, r.failures[class])
	}
	if r.cases == 0 {
		t.Errorf("no case matches %q", match)
	}
}
