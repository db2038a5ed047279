package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

func namesOf(tests []longTest) string {
	var names []string
	for _, l := range tests {
		names = append(names, l.test)
	}
	return strings.Join(names, " ")
}

func TestChoose(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
	var tests []longTest
	for _, name := range []string{"Recent", "Old", "ChangedRecent", "ChangedOld", "New"} {
		tests = append(tests, longTest{pkg: "p", test: name, digest: "present"})
	}
	r := longRun{
		record: record{
			"p Recent": {at: day(4), digest: "present"}, "p Old": {at: day(1), digest: "present"},
			"p ChangedRecent": {at: day(5), digest: "past"}, "p ChangedOld": {at: day(2), digest: "past"},
		},
		costs: costs{"p Recent": time.Minute, "p Old": 3 * time.Minute, "p ChangedRecent": 3 * time.Minute, "p ChangedOld": 3 * time.Minute},
	}
	for minutes, want := range map[time.Duration]string{
		0:  "",
		5:  "ChangedOld New",
		9:  "ChangedOld ChangedRecent New Recent",
		11: "ChangedOld ChangedRecent New Old",
		12: "ChangedOld ChangedRecent New Old Recent",
	} {
		if got := namesOf(r.choose(tests, minutes*time.Minute)); got != want {
			t.Errorf("in %d minutes: %q, want %q", int(minutes), got, want)
		}
	}
}

// Fresh clones prefer the changed tests, but reach all tests even if the changed ones never fit into the budget.
func TestRotation(t *testing.T) {
	var tests []longTest
	for i := range 20 {
		tests = append(tests, longTest{test: fmt.Sprint(i), covers: []string{[]string{"changed", "same"}[i/10]}})
	}
	reached := map[string]bool{}
	for commit := range 100 {
		r := longRun{history: history{head: fmt.Sprint(commit), files: []string{"changed/file"}}}
		chosen := r.choose(tests, 8*unknownCost)
		changed := 0
		for _, l := range chosen {
			reached[l.test] = true
			if l.covers[0] == "changed" {
				changed++
			}
		}
		if len(chosen) != 8 || changed < 6 {
			t.Errorf("commit %d selects %s, want 8 tests with at least 6 changed ones", commit, namesOf(chosen))
		}
	}
	if len(reached) != len(tests) {
		t.Errorf("only these tests were selected: %v", reached)
	}
}

// However long the other parts took, the long tests at half their recorded speed plus the retries finish within
// twice the budget.
func TestLongTestBudget(t *testing.T) {
	if got := longTestBudget(defaultBudget, 15*time.Minute); got != 25*time.Minute {
		t.Errorf("after 15 minutes, the budget for long tests is %s", got)
	}
	for spent := time.Duration(0); spent <= 2*defaultBudget; spent += time.Minute {
		r := longTestBudget(defaultBudget, spent)
		if r < 0 || r > 0 && spent >= 10*time.Minute && spent+2*r+retryTimeout > 2*defaultBudget || r == 0 && spent < time.Hour {
			t.Errorf("after %s, the budget for long tests is %s", spent, r)
		}
	}
}

// fixtureRepository creates a repository with one quick test and two long tests. TestB fails while the file "broken"
// exists.
func fixtureRepository(t *testing.T) (root string, write func(file, text string)) {
	t.Helper()
	testenv.Needs(t, "git")
	root = t.TempDir()
	write = func(file, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for file, text := range map[string]string{"go.mod": "module " + modulePath + "\n", "a/x/file": "", "ab/file": "", "b/file": "", ".gitignore": "build/"} {
		write(file, text)
	}
	write("e2e/all_test.go", `package e2e
import ("os"; "testing")
// TestA passes.
//
`+coversDirective+`a
func TestA(t *testing.T) {}
`+coversDirective+`b
func TestB(t *testing.T) { if _, err := os.Stat("../broken"); err == nil { t.Fail() } }
func TestAQuickOne(t *testing.T) { t.Fail() }
`)
	commitAll(t, root)
	return root, write
}

func commitAll(t *testing.T, root string) {
	t.Helper()
	for _, args := range []string{"init", "add .", "-c user.name=t -c user.email=t@example.org commit -m change"} {
		if _, err := git(t.Context(), root, strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
}

// A real `go test` runs the tests whose files have changed, and the record tracks which of them passed.
func TestChangesChooseLongTests(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root, write := fixtureRepository(t)
	expect := func(when, long, want string, failed int) string {
		t.Helper()
		o, err := parse(strings.Fields("-long "+long), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		r, err := newLongRun(t.Context(), root, o.since)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		tl := newTally(&out, false)
		chosen, left := r.pick(o, 0)
		tl.leftOut = left
		r.run(t.Context(), tl, chosen)
		tl.runRetries(t.Context(), retryTimeout)
		if err := r.save(tl, time.Now()); err != nil {
			t.Fatal(err)
		}
		tl.summary([]requiredTest{{"TestA", "a"}}, true)
		if namesOf(chosen) != want || tl.failed != failed || tl.passed != len(chosen)-failed {
			t.Fatalf("%s: selected %q, want %q with %d failures:\n%s", when, namesOf(chosen), want, failed, &out)
		}
		return out.String()
	}
	write("b/file", "changed")
	commitAll(t, root)
	write("ab/file", "unrelated")
	commitAll(t, root)
	expect("with a base after the change", "changed -since HEAD~", "", 0)
	expect("without a record", longChanged, "TestB", 0)
	write("ab/file", "later")
	commitAll(t, root)
	expect("after a pass at the base", "all -since HEAD~", "TestA", 0)
	expect("after a pass before the base", "all -since HEAD", "TestB", 0)
	expect("after passes since the base", "all -since HEAD~2", "", 0)
	write("ab/file", "changed")
	if out := expect("after a change that no test covers", longChanged, "", 0); !strings.Contains(out, "left out TestA") || !strings.Contains(out, "e2e TestB") {
		t.Errorf("the summary does not list the tests that were left out:\n%s", out)
	}
	write("a/x/new", "")
	expect("with a new file below a", longChanged, "TestA", 0)
	write("broken", "")
	expect("asked for all", longAll, "TestA TestB", 1)
	expect("after a failure", longChanged, "TestB", 1)
	expect("after a pass and a failure", "all -since HEAD", "TestB", 1)

	if _, err := newLongRun(t.Context(), root, "missing"); err == nil || !strings.Contains(err.Error(), `"missing" is not a commit`) {
		t.Errorf("with an unknown base: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(root, "b")); err != nil {
		t.Fatal(err)
	}
	if _, err := newLongRun(t.Context(), root, ""); err == nil || !strings.Contains(err.Error(), "e2e TestB: the covered path b is not a file") {
		t.Errorf("with a deleted directory: %v", err)
	}
}

func TestMeasuredCostsReplaceCommittedOnes(t *testing.T) {
	root, write := fixtureRepository(t)
	write(costsFile, "e2e TestA 5s\ne2e TestB 7s\ne2e TestDeleted 1s\n")
	write(recordFile, "e2e TestA 2026-01-01T00:00:00Z 70f593ee 0123 9s\ne2e TestB 0001-01-01T00:00:00Z 70f593ee failed 0s\n")
	r, err := newLongRun(t.Context(), root, "")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(root, costsFile)
	if err := r.costs.write(file, r.all); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != costsHeader+"e2e TestA 9s\ne2e TestB 7s\n" {
		t.Errorf("wrote %q, %v", got, err)
	}
}

func TestDamagedRecord(t *testing.T) {
	file := filepath.Join(t.TempDir(), "record.txt")
	for _, line := range []string{"<<<<<<< HEAD", "p TestA yesterday 70f593ee 0123 1s", "p TestA 2026-01-01T00:00:00Z 70f593ee 0123 long"} {
		if err := os.WriteFile(file, []byte(recordHeader+line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readRecord(file); err == nil || !strings.Contains(err.Error(), "record.txt:4: ") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// A test with the cluster build tag runs only as a long test, so it would never run without the directive. Long
// tests are selected and skipped by name, so their names must be unique.
func TestLongTestsInRepository(t *testing.T) {
	testenv.Needs(t, "git")
	root := filepath.Join("..", "..")
	long, err := findLong(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	packages := packagesByTest(t)
	for _, l := range long {
		if len(packages[l.test]) != 1 {
			t.Errorf("the long test %s has the same name as another test: %v", l.name(), packages[l.test])
		}
	}
	files, err := git(t.Context(), root, "grep", "-l", "--untracked", "^//go:build cluster$", "--", "*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := git(t.Context(), root, append([]string{"grep", "--untracked", "-ohE", `^func Test\w+\(t `, "--"}, strings.Fields(files)...)...)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(tests) {
		name, _, _ := strings.Cut(strings.TrimPrefix(line, "func "), "(")
		if !slices.ContainsFunc(long, func(l longTest) bool { return l.test == name }) {
			t.Errorf("%s has the cluster build tag, but its comment has no %sDIRS line", name, coversDirective)
		}
	}
}

func TestRecordCountsRetries(t *testing.T) {
	root, _ := fixtureRepository(t)
	for run, want := range []int{1, 1, 2} {
		r, err := newLongRun(t.Context(), root, "")
		if err != nil {
			t.Fatal(err)
		}
		test := r.all[0]
		tl := newTally(io.Discard, false)
		r.ran, tl.byTest = []longTest{test}, map[string]string{test.name(): "pass"}
		if run != 1 {
			tl.flaky = []failure{{name: test.name()}}
		}
		if err := r.save(tl, time.Now()); err != nil {
			t.Fatal(err)
		}
		saved, err := readRecord(filepath.Join(root, recordFile))
		if got := saved[test.name()].retries; err != nil || got != want {
			t.Errorf("run %d: retries = %d, %v; want %d", run, got, err, want)
		}
	}
}
