package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

// fixtureSources holds the test files of a fixture module, by package. In them, first reports whether this is the
// package's first run.
var fixtureSources = map[string]string{
	"good": `func TestGood(t *testing.T) {}`,
	"once": `
func TestBeside(t *testing.T) { t.Run("sub", func(t *testing.T) {}) }
func TestOnce(t *testing.T) {
	bad := first()
	t.Run("good", func(t *testing.T) {})
	t.Run("bad", func(t *testing.T) { if bad { t.Error("the host was busy") } })
}`,
	"always": `func TestAlways(t *testing.T) { t.Errorf("wrong, first: %t", first()) }`,
	"panics": `
func TestBefore(t *testing.T) { if !first() { t.Error("it had passed") } }
func TestPanics(t *testing.T) { if broken() { panic("the panic") } }
func TestAfter(t *testing.T)  {}`,
	"elsewhere": `
func TestElsewhere(t *testing.T) { if first() { go panic("in another goroutine"); select {} } }`,
	"late": `
func TestInTime(t *testing.T) {}
func TestMain(m *testing.M)   { code := m.Run(); if first() { println("close the cluster: no"); code = 1 }; os.Exit(code) }`,
	"skips":    `func TestSkips(t *testing.T) { if first() { t.Error("no") }; t.Skip("not now") }`,
	"unbuilt":  `func TestUnbuilt(t *testing.T) { undefined() }`,
	"several":  `func TestA(t *testing.T) { t.Error() }; func TestB(t *testing.T) { t.Error() }; func TestC(t *testing.T) { t.Error() }; func TestD(t *testing.T) { t.Error() }`,
	"vanishes": `func TestVanishes(t *testing.T) { t.Error(os.Remove("vanishes_test.go")) }`,
}

const fixtureHeader = `package trial

import (
	"os"
	"testing"
)

var _ *testing.T

func mark(name string) bool {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return false
	}
	return f.Close() == nil
}

func first() bool  { return mark("ran") }
func broken() bool { return mark("broke") }

`

// fixtureModule writes a module that contains the given packages.
func fixtureModule(t *testing.T, pkgs ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(dir, "go.mod"), "module trial\n\ngo 1.26\n")
	for _, p := range pkgs {
		write(filepath.Join(dir, p, p+"_test.go"), fixtureHeader+fixtureSources[p])
	}
	return dir
}

// Failed system tests are retried by a real `go test`, and the retry's result is the one that counts.
//
//test:covers tools/testall/retry.go
func TestSecondTries(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	allSystem := func(string) bool { return true }
	for name, tt := range map[string]struct {
		pkgs     []string
		isSystem func(string) bool
		limit    time.Duration
		required string
		status   int
		counts   string // expected end of the summary
		want     []string
		not      []string
	}{
		"fails once": {
			pkgs: []string{"once", "good"}, isSystem: allSystem, required: "TestOnce",
			counts: "\n1 flaky: trial/once TestOnce\n6 passed, 0 failed, 0 skipped\n",
			want: []string{
				"pass     TestOnce", "== retry: trial/once TestOnce\n",
				"FLAKY trial/once TestOnce: ", "the host was busy",
			},
			not: []string{"\nfailed:\n"},
		},
		"fails once, but is not a system test": {
			pkgs: []string{"once"}, required: "TestOnce", status: 1,
			counts: "\n3 passed, 2 failed, 0 skipped\n",
			want:   []string{"fail     TestOnce", "failed:\n  trial/once TestOnce/bad\n  trial/once TestOnce\n"},
			not:    []string{"retry", "retried", "flaky", "FLAKY"},
		},
		"fails always": {
			pkgs: []string{"always", "good"}, isSystem: allSystem, required: "TestAlways", status: 1,
			counts: "\n1 passed, 1 failed, 0 skipped\n",
			want:   []string{"fail     TestAlways", "wrong, first: true", "It failed again when retried on its own:", "wrong, first: false"},
			not:    []string{"flaky", "FLAKY"},
		},
		"a panic aborts the remaining tests": {
			pkgs: []string{"panics"}, isSystem: allSystem, required: "TestAfter",
			counts: "\n1 flaky: trial/panics\n3 passed, 0 failed, 0 skipped\n",
			want:   []string{"pass     TestAfter", "FLAKY trial/panics: ", "panic: the panic"},
		},
		"a panic outside any test": {
			pkgs: []string{"elsewhere"}, isSystem: allSystem, required: "TestElsewhere",
			counts: "\n1 flaky: trial/elsewhere\n1 passed, 0 failed, 0 skipped\n",
			want:   []string{"FLAKY trial/elsewhere: ", "panic: in another goroutine"},
		},
		"a package fails after its tests": {
			pkgs: []string{"late"}, isSystem: allSystem, required: "TestInTime",
			counts: "\n1 flaky: trial/late\n1 passed, 0 failed, 0 skipped\n",
			want:   []string{"close the cluster: no"},
		},
		"a skip is not a pass": {
			pkgs: []string{"skips"}, isSystem: allSystem, required: "TestSkips", status: 1,
			counts: "\n0 passed, 1 failed, 0 skipped\n",
			want:   []string{"no test passed"},
		},
		"a build failure is final": {
			pkgs: []string{"unbuilt", "good"}, isSystem: allSystem, required: "TestGood", status: 1,
			counts: "\n1 passed, 1 failed, 0 skipped\n",
			want:   []string{"undefined: undefined"},
			not:    []string{"retry", "retried"},
		},
		"the test has disappeared": {
			pkgs: []string{"vanishes"}, isSystem: allSystem, required: "TestVanishes", status: 1,
			counts: "\n0 passed, 1 failed, 0 skipped\n",
			want:   []string{"It failed again when retried on its own:"},
		},
		"too many": {
			pkgs: []string{"several", "good"}, isSystem: allSystem, required: "TestA", status: 1,
			counts: "\n1 passed, 4 failed, 0 skipped\n",
			want:   []string{"No tests were retried: 4 system tests failed, and more than 3 failures indicate a real problem.\n"},
			not:    []string{"== retry"},
		},
		"no time is left": {
			pkgs: []string{"once"}, isSystem: allSystem, limit: time.Nanosecond, required: "TestOnce", status: 1,
			counts: "\n3 passed, 2 failed, 0 skipped\n",
			want:   []string{"the host was busy", "the retry was aborted: retries are limited to 1ns in total"},
			not:    []string{"FLAKY"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			tl := newTally(&out, false)
			s := suite{dir: fixtureModule(t, tt.pkgs...), isSystem: tt.isSystem}
			if err := s.test(t.Context(), tl, "./..."); err != nil {
				t.Fatal(err)
			}
			if tt.limit == 0 {
				tt.limit = retryTimeout
			}
			tl.runRetries(t.Context(), tt.limit)
			status := tl.summary([]requiredTest{{tt.required, "what"}}, true)
			text := out.String()
			if status != tt.status {
				t.Errorf("status %d, want %d", status, tt.status)
			}
			if !strings.HasSuffix(text, tt.counts) {
				t.Errorf("the output does not end with %q", tt.counts)
			}
			for _, want := range tt.want {
				if !strings.Contains(text, want) {
					t.Errorf("the output does not contain %q", want)
				}
			}
			for _, not := range tt.not {
				if strings.Contains(text, not) {
					t.Errorf("the output unexpectedly contains %q", not)
				}
			}
			if t.Failed() {
				t.Log(text)
			}
		})
	}
}

// Every package whose untagged tests boot machines must be in systemPackages, and every package in that list
// must exist.
func TestSystemPackages(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	list := command(t.Context(), filepath.Join("..", ".."), "go", "list", "-f",
		`{{.ImportPath}} {{.Dir}}{{range .TestGoFiles}} {{.}}{{end}}{{range .XTestGoFiles}} {{.}}{{end}}`, "./...")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	boots := regexp.MustCompile(`\bqemu\.(NewCluster|NewMachine|RunTests)\(`)
	exists := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		words := strings.Fields(line)
		pkg := strings.TrimPrefix(words[0], modulePath+"/")
		exists[pkg] = true
		for _, file := range words[2:] {
			text, err := os.ReadFile(filepath.Join(words[1], file))
			if err != nil {
				t.Fatal(err)
			}
			if boots.Match(text) && !slices.Contains(systemPackages, pkg) {
				t.Errorf("%s in %s boots machines, but the package is not in systemPackages", file, pkg)
			}
		}
	}
	for _, pkg := range systemPackages {
		if !exists[pkg] {
			t.Errorf("package %s does not exist", pkg)
		}
	}
}
