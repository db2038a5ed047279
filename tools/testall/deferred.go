package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// deferredTest is a test or subtest that the short run skipped.
type deferredTest struct{ pkg, name, reason string }

func (d deferredTest) top() string {
	top, _, _ := strings.Cut(d.name, "/")
	return top
}

// withoutShortTests reduces the quick tasks to what the short run skipped, so that no test runs twice.
func withoutShortTests(tasks []task, deferred []deferredTest) []task {
	var rest []task
	for _, k := range tasks {
		if k.part != partQuick || moduleOf(k.pkg+"/") != "." { // ./... includes no other module
			rest = append(rest, k)
			continue
		}
		var names, tests []string
		for _, d := range deferred {
			if d.pkg == k.pkg && slices.Contains(k.tests, d.top()) {
				names = append(names, d.name)
				tests = append(tests, d.top())
			}
		}
		if len(names) > 0 {
			k.tests = slices.Compact(slices.Sorted(slices.Values(tests)))
			k.selection = selectionOf(names)
			rest = append(rest, k)
		}
	}
	return rest
}

// selectionOf returns the value of go test's -run flag for tests and subtests.
func selectionOf(names []string) string {
	var alternatives []string
	for _, name := range names {
		alternatives = append(alternatives, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	return strings.Join(alternatives, "|")
}

// needPattern matches the reason that testenv.Needs gives.
var needPattern = regexp.MustCompile("needs (.*); `make test` runs it$")

// countDeferred counts the deferred tests that no later part reached as skipped, and prints what they need.
func (t *tally) countDeferred() {
	needs := map[string]int{}
	for _, d := range t.deferred {
		name := d.pkg + " " + d.name
		if t.byTest[name] != "" || t.byTest[prefixOf(partQuick)+name] != "" {
			continue
		}
		t.skipped++
		if m := needPattern.FindStringSubmatch(d.reason); m != nil {
			needs[m[1]]++
		} else {
			t.skips = append(t.skips, prefixOf(partShort)+name+": "+d.reason)
		}
	}
	if len(needs) > 0 {
		fmt.Fprintln(t.out, "\nskipped tests, by what they need (`make test-all` runs them):")
	}
	for _, need := range slices.Sorted(maps.Keys(needs)) {
		fmt.Fprintf(t.out, "  %4d  %s\n", needs[need], need)
	}
}
