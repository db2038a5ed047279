package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

// tieredTests fail if they run twice.
const tieredTests = `package a
import ("os"; "testing")
func once(t *testing.T, name string) { if err := os.Mkdir(name, 0o700); err != nil { t.Fatal(err) } }
func later(t *testing.T) { if testing.Short() { t.Skip("needs root; ` + "`make test`" + ` runs it") } }
func TestShort(t *testing.T) { once(t, "short") }
func TestLater(t *testing.T) { later(t); once(t, "later") }
func TestMixed(t *testing.T) {
	t.Run("x+y", func(t *testing.T) { later(t); once(t, "sum") })
	t.Run("xy", func(t *testing.T) { once(t, "product") })
}
`

func TestNoShortTestRunsTwice(t *testing.T) {
	root, write := fixtureRepository(t)
	write("a/a_test.go", tieredTests)
	write("b/b_test.go", "package b\nimport \"testing\"\nfunc TestLater(t *testing.T) {}")
	tasks, err := findTasks(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	tl := newTally(&out, false)
	s := suite{dir: root, prefix: prefixOf(partShort), flags: []string{"-short"}}
	if err := s.test(t.Context(), tl, "./a", "./b"); err != nil {
		t.Fatal(err)
	}
	rest, _ := new(catalog).queue(mustParse(t, "-parts quick"), withoutShortTests(tasks, tl.deferred))
	if namesOf(rest) != "(quick) a" {
		t.Fatalf("the quick tasks are %s", namesOf(rest))
	}
	if err := quick(t.Context(), tl, root, rest); err != nil {
		t.Fatal(err)
	}
	tl.summary(nil, false)
	if !strings.HasSuffix(out.String(), "\n7 passed, 0 failed, 0 skipped\n") { // TestMixed passes in both parts
		t.Error(out.String())
	}
}

func TestDeferredTestsThatDoNotRunAreSkipped(t *testing.T) {
	var out strings.Builder
	tl := newTally(&out, false)
	tl.deferred = []deferredTest{
		{"a", "TestA", "a_test.go:1: needs root; `make test` runs it"},
		{"b", "TestB", "b_test.go:2: needs root; `make test` runs it"},
		{"b", "TestD", "b_test.go:9: needs PostgreSQL; `make test` runs it"},
		{"a", "TestC", "c_test.go:3: no schema"},
	}
	tl.summary(nil, false)
	for _, want := range []string{"     1  PostgreSQL\n     2  root\n", "(short) a TestC: c_test.go:3: no schema\n", "0 failed, 4 skipped\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the summary does not contain %q:\n%s", want, &out)
		}
	}
}

func TestStoppedTestNeitherPassesNorFails(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root, write := fixtureRepository(t)
	write("a/a_test.go", `package a
import ("os"; "testing"; "time")
func TestHangs(t *testing.T) { os.Mkdir("started", 0o700); time.Sleep(time.Hour) }`)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var out strings.Builder
	tl, done := newTally(&out, false), make(chan struct{})
	s := newSchedule(new(catalog), options{}, 1)
	s.root = root
	go func() {
		defer close(done)
		s.start(ctx, tl, []task{{part: partQuick, pkg: "a", tests: []string{"TestHangs"}}})
	}()
	wait.For(ctx, t, "the test to start", func() error {
		_, err := os.Stat(filepath.Join(root, "a", "started"))
		return err
	})
	stop()
	<-done
	if tl.passed+tl.failed > 0 || len(tl.omitted) != 1 || len(s.finished) > 0 {
		t.Errorf("%d passed, %d failed, omitted %v:\n%s", tl.passed, tl.failed, tl.omitted, &out)
	}
}
