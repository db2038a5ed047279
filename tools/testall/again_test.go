package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// trials are the test files of a module, by package. first tells a test whether it is its
// package's first run.
var trials = map[string]string{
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

const trialHead = `package trial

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

// trialModule writes a module with those packages.
func trialModule(t *testing.T, pkgs ...string) (dir string) {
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
		write(filepath.Join(dir, p, p+"_test.go"), trialHead+trials[p])
	}
	return dir
}

// Tests of whole machines that fail are run once more by a real `go test`, and what that comes
// to counts.
//
//test:covers tools/testall/again.go
func TestSecondTries(t *testing.T) {
	whole := func(string) bool { return true }
	for name, tt := range map[string]struct {
		pkgs   []string
		whole  func(string) bool
		limit  time.Duration
		proof  string
		status int
		counts string // the end of the summary
		want   []string
		not    []string
	}{
		"fails once": {
			pkgs: []string{"once", "good"}, whole: whole, proof: "TestOnce",
			counts: "\n1 unsteady: trial/once TestOnce\n6 passed, 0 failed, 0 skipped\n",
			want: []string{
				"pass     TestOnce", "== second try: trial/once TestOnce\n",
				"UNSTEADY trial/once TestOnce: ", "the host was busy",
			},
			not: []string{"\nfailed:\n"},
		},
		"fails once, and is no test of whole machines": {
			pkgs: []string{"once"}, proof: "TestOnce", status: 1,
			counts: "\n3 passed, 2 failed, 0 skipped\n",
			want:   []string{"fail     TestOnce", "failed:\n  trial/once TestOnce/bad\n  trial/once TestOnce\n"},
			not:    []string{"second try", "nsteady", "UNSTEADY"},
		},
		"fails always": {
			pkgs: []string{"always", "good"}, whole: whole, proof: "TestAlways", status: 1,
			counts: "\n1 passed, 1 failed, 0 skipped\n",
			want:   []string{"fail     TestAlways", "wrong, first: true", "It did not pass the second try, alone:", "wrong, first: false"},
			not:    []string{"nsteady", "UNSTEADY"},
		},
		"a panic takes along the tests that come after": {
			pkgs: []string{"panics"}, whole: whole, proof: "TestAfter",
			counts: "\n1 unsteady: trial/panics\n3 passed, 0 failed, 0 skipped\n",
			want:   []string{"pass     TestAfter", "UNSTEADY trial/panics: ", "panic: the panic"},
		},
		"a panic that names no test": {
			pkgs: []string{"elsewhere"}, whole: whole, proof: "TestElsewhere",
			counts: "\n1 unsteady: trial/elsewhere\n1 passed, 0 failed, 0 skipped\n",
			want:   []string{"UNSTEADY trial/elsewhere: ", "panic: in another goroutine"},
		},
		"a package fails after its tests": {
			pkgs: []string{"late"}, whole: whole, proof: "TestInTime",
			counts: "\n1 unsteady: trial/late\n1 passed, 0 failed, 0 skipped\n",
			want:   []string{"close the cluster: no"},
		},
		"a skip is no pass": {
			pkgs: []string{"skips"}, whole: whole, proof: "TestSkips", status: 1,
			counts: "\n0 passed, 1 failed, 0 skipped\n",
			want:   []string{"no test passed"},
		},
		"what does not build is not tried again": {
			pkgs: []string{"unbuilt", "good"}, whole: whole, proof: "TestGood", status: 1,
			counts: "\n1 passed, 1 failed, 0 skipped\n",
			want:   []string{"undefined: undefined"},
			not:    []string{"second try"},
		},
		"nothing is left to be tried again": {
			pkgs: []string{"vanishes"}, whole: whole, proof: "TestVanishes", status: 1,
			counts: "\n0 passed, 1 failed, 0 skipped\n",
			want:   []string{"It did not pass the second try, alone:"},
		},
		"too many": {
			pkgs: []string{"several", "good"}, whole: whole, proof: "TestA", status: 1,
			counts: "\n1 passed, 4 failed, 0 skipped\n",
			want:   []string{"No test got a second try: 4 of whole machines failed, and more than 3 are no accident.\n"},
			not:    []string{"== second try"},
		},
		"no time is left": {
			pkgs: []string{"once"}, whole: whole, limit: time.Nanosecond, proof: "TestOnce", status: 1,
			counts: "\n3 passed, 2 failed, 0 skipped\n",
			want:   []string{"the host was busy", "it was ended: all second tries together may take 1ns"},
			not:    []string{"UNSTEADY"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			tl := newTally(&out, false)
			s := suite{dir: trialModule(t, tt.pkgs...), flags: []string{"-vet=off", "-count=1"}, whole: tt.whole}
			if err := s.test(t.Context(), tl, "./..."); err != nil {
				t.Fatal(err)
			}
			if tt.limit == 0 {
				tt.limit = timeAgain
			}
			tl.tryAgain(t.Context(), tt.limit)
			status := tl.summary([]proof{{tt.proof, "what"}}, true)
			text := out.String()
			if status != tt.status {
				t.Errorf("status %d, want %d", status, tt.status)
			}
			if !strings.HasSuffix(text, tt.counts) {
				t.Errorf("it does not end with %q", tt.counts)
			}
			for _, want := range tt.want {
				if !strings.Contains(text, want) {
					t.Errorf("%q is not said", want)
				}
			}
			for _, not := range tt.not {
				if strings.Contains(text, not) {
					t.Errorf("%q is said", not)
				}
			}
			if t.Failed() {
				t.Log(text)
			}
		})
	}
}

// Every package of the part unit that boots machines gets second tries, and every one that
// gets them is there.
func TestWholeInUnit(t *testing.T) {
	list := command(t.Context(), filepath.Join("..", ".."), "go", "list", "-f",
		`{{.ImportPath}} {{.Dir}}{{range .TestGoFiles}} {{.}}{{end}}{{range .XTestGoFiles}} {{.}}{{end}}`, "./...")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	boots := regexp.MustCompile(`\bqemu\.(NewCluster|NewMachine|RunTests)\(`)
	there := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		words := strings.Fields(line)
		pkg := strings.TrimPrefix(words[0], modulePath+"/")
		there[pkg] = true
		for _, file := range words[2:] {
			text, err := os.ReadFile(filepath.Join(words[1], file))
			if err != nil {
				t.Fatal(err)
			}
			if boots.Match(text) && !slices.Contains(wholeInUnit, pkg) {
				t.Errorf("%s of %s boots machines, and the package is not in wholeInUnit", file, pkg)
			}
		}
	}
	for _, pkg := range wholeInUnit {
		if !there[pkg] {
			t.Errorf("there is no package %s", pkg)
		}
	}
}
