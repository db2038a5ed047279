package main

import (
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func TestCheckPrivileges(t *testing.T) {
	for name, tt := range map[string]struct {
		uid    int
		chosen []string
		ok     bool
	}{
		"root, everything":                      {0, []string{"quick", "fuzz", "vm", "cluster", "bench"}, true},
		"unprivileged user, everything":         {1000, []string{"quick", "fuzz", "vm", "cluster", "bench"}, false},
		"unprivileged user, quick":              {1000, []string{"quick"}, false},
		"unprivileged user, unprivileged parts": {1000, []string{"fuzz", "vm", "cluster"}, true},
		"unprivileged user, the fuzz tests":     {1000, []string{"fuzz"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkPrivileges(tt.uid, tt.chosen)
			if tt.ok {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), "root is required for quick") {
				t.Errorf("got %v", err)
			}
			for _, want := range []string{"sudo", "make test", "-parts short,fuzz,vm,cluster"} {
				if !strings.Contains(errs.HintOf(err), want) {
					t.Errorf("the hint does not contain %q: %s", want, errs.HintOf(err))
				}
			}
		})
	}
}

// packagesByTest maps each test name to the packages that define it.
func packagesByTest(t *testing.T) map[string][]string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", "grep", "--untracked", "-oE", `^func (Test|Fuzz)[A-Za-z0-9_]+\(`, "--", "*_test.go")
	cmd.Dir = filepath.Join("..", "..")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("find tests: %v", err)
	}
	packages := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		file, text, _ := strings.Cut(strings.TrimSpace(line), ":")
		test := strings.TrimSuffix(strings.TrimPrefix(text, "func "), "(")
		packages[test] = append(packages[test], filepath.ToSlash(filepath.Dir(file)))
	}
	return packages
}

// Every required test exists. A test that is listed without its package must have a unique name.
func TestRequiredTestsExist(t *testing.T) {
	testenv.Needs(t, "git")
	packages := packagesByTest(t)
	seen := map[string]bool{}
	for _, p := range requiredTests {
		if seen[p.test] {
			t.Errorf("%s is listed twice", p.test)
		}
		seen[p.test] = true
		words := strings.Fields(p.test)
		test := words[len(words)-1]
		switch in := packages[test]; {
		case len(in) == 0:
			t.Errorf("%s does not exist in any package", p.test)
		case len(words) == 1 && len(in) > 1:
			t.Errorf("%s exists in %v: specify the package", p.test, in)
		case len(words) > 1 && !slices.Contains(in, words[len(words)-2]):
			t.Errorf("%s: the package has no such test; it exists in %v", p.test, in)
		case strings.HasPrefix(test, "Fuzz") != strings.HasPrefix(p.test, "(fuzz) "):
			t.Errorf("%s: the (fuzz) prefix must be used for fuzz targets and only for them", p.test)
		}
	}
}
