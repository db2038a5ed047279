//go:build bench

package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestBenchmarksPage runs the commands in docs/reference/benchmarks.md, with small sizes. The command that runs every
// group is left to the tests in groups_test.go, which run one family of groups each.
//
//test:covers Makefile docs/reference/benchmarks.md
func TestBenchmarksPage(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(repository, "docs", "reference", "benchmarks.md"))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^make (\S+)(?: ARGS="([^"]*)")? *(?:#.*)?$`).FindAllStringSubmatch(string(page), -1)
	if want := strings.Count(string(page), "\nmake "); len(commands) != want || want < 4 {
		t.Fatalf("understood %d of the page's %d commands; want all of them, and at least 4", len(commands), want)
	}
	tested := slices.Concat(slices.Collect(maps.Values(families()))...)
	for _, g := range groups() {
		if !slices.Contains(tested, g.name) {
			t.Errorf("no test runs the group %s; add it to families in groups_test.go", g.name)
		}
	}
	for _, c := range commands {
		switch target, args := c[1], c[2]; {
		case target != "bench":
			runMake(t, target)
		case args != "":
			results := runQuick(t, args)
			if _, group, ok := strings.Cut(args, "-only "); ok {
				checkResults(t, results, group)
			}
		}
	}
}
