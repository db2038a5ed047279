package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

func namesOf(tasks []task) string {
	var names []string
	for _, k := range tasks {
		names = append(names, k.name())
	}
	return strings.Join(names, ", ")
}

func mustParse(t *testing.T, flags string) options {
	t.Helper()
	o, err := parse(strings.Fields(flags), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func longTask(test string, covers ...string) task {
	return task{part: "cluster", pkg: "p", long: true, tests: []string{test}, covers: covers, digest: "present"}
}

func TestOrderOfTasks(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
	tasks := []task{
		longTask("Recent"), longTask("Old"), longTask("ChangedRecent"), longTask("ChangedOld"), longTask("New"),
		{part: partQuick, pkg: "same", covers: []string{"same"}},
		{part: partQuick, pkg: "changed", covers: []string{"changed"}},
	}
	c := catalog{
		history: history{files: []string{"changed/file"}},
		record: record{
			"p Recent": {at: day(4), digest: "present"}, "p Old": {at: day(1), digest: "present"},
			"p ChangedRecent": {at: day(5), digest: "past"}, "p ChangedOld": {at: day(2), digest: "past"},
		},
	}
	for flags, want := range map[string]string{
		"":                        "(quick) changed, p ChangedOld, p ChangedRecent, (quick) same, p New, p Old, p Recent",
		"-select changed":         "(quick) changed, p ChangedOld, p ChangedRecent",
		"-parts quick ./...":      "(quick) changed, (quick) same",
		"./same/... ./other":      "(quick) same",
		"-run Old -parts cluster": "p ChangedOld, p Old",
	} {
		if got, _ := c.queue(mustParse(t, flags), tasks); namesOf(got) != want {
			t.Errorf("with %q: %s, want %s", flags, namesOf(got), want)
		}
	}
}

// Each test comes first for some commit, so fresh clones reach all of them.
func TestRotation(t *testing.T) {
	var tasks []task
	for i := range 10 {
		tasks = append(tasks, longTask(fmt.Sprint(i)))
	}
	first := map[string]bool{}
	for commit := range 100 {
		first[rotate(tasks, fmt.Sprint(commit))[0].name()] = true
	}
	if len(first) != len(tasks) {
		t.Errorf("only these tests came first: %v", first)
	}
}

func TestDefaultBase(t *testing.T) {
	for log, want := range map[string]string{"c 50000\nb 40000\na 20000\nz 0\n": "a", "b 50000\na 40000\n": "a", "a 1\n": "a"} {
		if got, err := defaultBase(log); got != want || err != nil {
			t.Errorf("%q: %s, %v; want %s", log, got, err, want)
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
	expect := func(when, selection, want string, failed int) string {
		t.Helper()
		o := mustParse(t, "-parts cluster -select "+selection)
		c, err := newCatalog(t.Context(), root, o.since)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		tl := newTally(&out, false)
		s := newSchedule(c, o, 1)
		s.prepare = func(context.Context, string) error { return nil }
		s.run(t.Context(), tl, c.tasks)
		tl.runRetries(t.Context(), retryTimeout)
		if err := c.save(tl, s.finished, time.Now()); err != nil {
			t.Fatal(err)
		}
		tl.summary([]requiredTest{{"TestA", "a"}}, true)
		ran := strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(s.finished)), " "), "e2e ", "")
		if ran != want || tl.failed != failed || tl.passed != len(s.finished)-failed {
			t.Fatalf("%s: ran %q, want %q with %d failures:\n%s", when, ran, want, failed, &out)
		}
		return out.String()
	}
	write("b/file", "changed")
	commitAll(t, root)
	write("ab/file", "unrelated")
	commitAll(t, root)
	expect("with a base after the change", "changed -since HEAD~", "", 0)
	expect("without a record", selectChanged, "TestB", 0)
	write("ab/file", "later")
	commitAll(t, root)
	expect("after a pass at the base", "all -since HEAD~", "TestA", 0)
	expect("after a pass before the base", "all -since HEAD", "TestB", 0)
	expect("after passes since the base", "all -since HEAD~2", "", 0)
	write("ab/file", "changed")
	if out := expect("after a change that no test covers", selectChanged, "", 0); !strings.Contains(out, "omitted  TestA") || !strings.Contains(out, "e2e TestB") {
		t.Errorf("the summary does not list the tests that were omitted:\n%s", out)
	}
	write("a/x/new", "")
	expect("with a new file below a", selectChanged, "TestA", 0)
	write("broken", "")
	expect("asked for all", selectAll, "TestA TestB", 1)
	expect("after a failure", selectChanged, "TestB", 1)
	expect("after a pass and a failure", "all -since HEAD", "TestB", 1)

	if _, err := newCatalog(t.Context(), root, "missing"); err == nil || !strings.Contains(err.Error(), `"missing" is not a commit`) {
		t.Errorf("with an unknown base: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(root, "b")); err != nil {
		t.Fatal(err)
	}
	if _, err := newCatalog(t.Context(), root, ""); err == nil || !strings.Contains(err.Error(), "e2e TestB: the covered path b is not a file") {
		t.Errorf("with a deleted directory: %v", err)
	}
}

func TestMeasuredCostsReplaceCommittedOnes(t *testing.T) {
	root, write := fixtureRepository(t)
	write(costsFile, "e2e TestA 5s\ne2e TestB 7s\ne2e TestDeleted 1s\n")
	write(recordFile, "e2e TestA 2026-01-01T00:00:00Z 70f593ee 0123 9s\ne2e TestB 0001-01-01T00:00:00Z 70f593ee failed 0s\n")
	r, err := newCatalog(t.Context(), root, "")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(root, costsFile)
	if err := r.costs.write(file, r.tasks); err != nil {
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
	tasks, err := findTasks(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	long := slices.DeleteFunc(tasks, func(k task) bool { return !k.long })
	packages := packagesByTest(t)
	for _, l := range long {
		if len(packages[l.tests[0]]) != 1 {
			t.Errorf("the long test %s has the same name as another test: %v", l.name(), packages[l.tests[0]])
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
		if !slices.ContainsFunc(long, func(k task) bool { return k.includes(name) }) {
			t.Errorf("%s has the cluster build tag, but its comment has no %sDIRS line", name, coversDirective)
		}
	}
}

func TestRecordCountsRetries(t *testing.T) {
	root, _ := fixtureRepository(t)
	for run, want := range []int{1, 1, 2} {
		r, err := newCatalog(t.Context(), root, "")
		if err != nil {
			t.Fatal(err)
		}
		test := r.tasks[0]
		tl := newTally(io.Discard, false)
		tl.byTest = map[string]string{test.name(): "pass"}
		if run != 1 {
			tl.flaky = []failure{{name: test.name()}}
		}
		if err := r.save(tl, costs{test.name(): time.Second}, time.Now()); err != nil {
			t.Fatal(err)
		}
		saved, err := readRecord(filepath.Join(root, recordFile))
		if got := saved[test.name()].retries; err != nil || got != want {
			t.Errorf("run %d: retries = %d, %v; want %d", run, got, err, want)
		}
	}
}

// A change affects the tests of the packages that import it, directly or not.
func TestImportsChooseQuickTests(t *testing.T) {
	root, write := fixtureRepository(t)
	write("low/low.go", "package low")
	write("middle/middle.go", "package middle\nimport _ \""+modulePath+"/low\"")
	write("top/top_test.go", "package top\nimport _ \""+modulePath+"/middle\"\nfunc FuzzTop() {}")
	commitAll(t, root)
	write("low/low.go", "package low // changed")
	c, err := newCatalog(t.Context(), root, "HEAD")
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := c.queue(mustParse(t, "-select changed"), c.tasks); namesOf(got) != "(quick) top, (fuzz) top" {
		t.Errorf("selected %s", namesOf(got))
	}
}

// A part without tasks would pass unnoticed.
func TestEveryPartHasTasks(t *testing.T) {
	testenv.Needs(t, "git")
	tasks, err := findTasks(t.Context(), filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range partNames() {
		if part != partShort && !slices.ContainsFunc(tasks, func(k task) bool { return k.part == part }) {
			t.Errorf("the part %s has no task", part)
		}
	}
}
