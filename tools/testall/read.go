package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
)

// event is one line of `go test -json` (see `go doc test2json`).
type event struct {
	Action      string
	Package     string
	Test        string
	Output      string
	Elapsed     float64
	FailedBuild string
}

// source describes the origin of a stream of events.
type source struct {
	prefix string // prefix for package names in the output

	// isSystem reports whether a package contains system tests, which are retried. pkg is the import path without
	// the module prefix. If isSystem is nil, nothing is retried.
	isSystem func(pkg string) bool
	// retry reruns the tests of a system test package that the given go test flags select, and counts the results in
	// t.
	retry func(ctx context.Context, t *tally, importPath string, choice ...string) error
}

// eventReader holds the state for reading one stream of events.
type eventReader struct {
	*tally
	source
	packages map[string]*packageRun // packages that have not finished
	reported int                    // number of failures reported
}

// packageRun buffers a package's results until the package finishes. A test is counted together with its subtests,
// and how it is counted can depend on the package's result.
type packageRun struct {
	importPath string
	text       strings.Builder // package output that belongs to no test
	raced      bool            // the race detector reported a race, which is a bug even if a retry would pass
	tests      []*testRun      // top-level tests, in start order
}

// testRun is a top-level test and its subtests.
type testRun struct {
	name   string
	output map[string]*strings.Builder // output of the test and subtests that have not finished
	result string                      // empty until the test has finished
	results
}

// read processes a stream of events and returns the number of failures that it reported.
func (t *tally) read(r io.Reader, from source) (failures int, err error) {
	in := &eventReader{tally: t, source: from, packages: map[string]*packageRun{}}
	sc := bufio.NewScanner(r)
	sc.Buffer(nil, 16<<20)
	for sc.Scan() {
		var e event
		if err := json.Unmarshal(sc.Bytes(), &e); err != nil {
			t.print(sc.Text() + "\n")
			continue
		}
		in.event(&e)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range in.packages { // the stream ended before these packages finished
		for _, test := range p.tests {
			t.add(&test.results)
		}
	}
	return in.reported, sc.Err()
}

func (in *eventReader) event(e *event) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if e.Action == "build-output" { // this event has no package
		fmt.Fprint(in.out, e.Output)
		return
	}
	pkg := toDirectories.Replace(e.Package)
	p := in.packages[pkg]
	if p == nil {
		p = &packageRun{importPath: e.Package}
		in.packages[pkg] = p
	}
	switch e.Action {
	case "output":
		p.raced = p.raced || strings.Contains(e.Output, "WARNING: DATA RACE")
		if e.Test == "" {
			p.text.WriteString(e.Output)
			return
		}
		output := p.test(e.Test).output
		if output[e.Test] == nil {
			output[e.Test] = &strings.Builder{}
		}
		output[e.Test].WriteString(e.Output)
	case "pass", "fail", "skip":
		if e.Test == "" {
			in.endPackage(pkg, p, e)
		} else {
			in.endTest(in.prefix+pkg+" "+e.Test, p.test(e.Test), e)
		}
	}
}

// test returns the top-level testRun for a test or subtest, creating it if necessary.
func (p *packageRun) test(name string) *testRun {
	top, _, _ := strings.Cut(name, "/")
	i := slices.IndexFunc(p.tests, func(t *testRun) bool { return t.name == top })
	if i < 0 {
		i = len(p.tests)
		p.tests = append(p.tests, &testRun{name: top, output: map[string]*strings.Builder{}})
	}
	return p.tests[i]
}

// endTest records the result of a test or subtest. The caller must hold mu.
func (in *eventReader) endTest(name string, test *testRun, e *event) {
	text := ""
	if b := test.output[e.Test]; b != nil {
		text = b.String()
	}
	delete(test.output, e.Test)
	if e.Test == test.name {
		test.result, in.seconds[name] = e.Action, e.Elapsed
	}
	if e.Action == "skip" && in.prefix == prefixOf(partShort) {
		in.deferred = append(in.deferred, deferredTest{toDirectories.Replace(e.Package), e.Test, skipReason(text)})
		return
	}
	test.note(e.Test, e.Action)
	test.note(name, e.Action)
	switch e.Action {
	case "pass":
		test.passed++
		if !in.verbose && e.Elapsed >= slowTestSeconds && e.Test == test.name {
			fmt.Fprintf(in.out, "ok    %s (%.1f s)\n", name, e.Elapsed)
		}
	case "skip":
		test.skipped++
		test.skips = append(test.skips, name+": "+strings.TrimSpace(skipReason(text)))
	case "fail":
		in.reported++
		test.fail(name, text)
		in.printFailure(name, text)
	}
	if in.verbose {
		fmt.Fprintf(in.out, "  %-4s  %s (%.2f s)\n", e.Action, name, e.Elapsed)
	}
}

// endPackage records the result of a package. The caller must hold mu.
func (in *eventReader) endPackage(pkg string, p *packageRun, e *event) {
	delete(in.packages, pkg)
	name := in.prefix + pkg
	in.packageSeconds[name] += e.Elapsed
	blamed := slices.ContainsFunc(p.tests, func(t *testRun) bool { return t.failed > 0 })
	var own results // package-level failure: a timeout, or a failure that no test accounts for
	if e.Action == "fail" && (!blamed || strings.Contains(p.unfinishedOutput(), "panic: test timed out")) {
		in.reported++
		text := p.unfinishedOutput() + p.text.String()
		own.fail(name, text)
		in.printFailure(name, text)
	}
	if word := map[string]string{"pass": "ok", "fail": "FAIL"}[e.Action]; word != "" {
		fmt.Fprintf(in.out, "%-5s %s (%.1f s)\n", word, name, e.Elapsed)
	}
	if e.Action == "fail" && e.FailedBuild == "" && !p.raced && in.isSystem != nil && in.isSystem(pkg) {
		in.queueRetries(name, p, &own)
		return
	}
	in.add(&own)
	for _, test := range p.tests {
		in.add(&test.results)
	}
}

// unfinishedOutput returns the output of the tests that were still running when the package exited. After a panic or
// timeout, it contains the cause.
func (p *packageRun) unfinishedOutput() string {
	var text strings.Builder
	for _, test := range p.tests {
		for _, output := range test.output {
			text.WriteString(output.String())
		}
	}
	return text.String()
}

// complete reports whether all of a package's tests ran, based on the test binary's final PASS or FAIL line. A
// binary that panicked, timed out or was killed does not print that line.
func (p *packageRun) complete() bool {
	for line := range strings.Lines(p.text.String()) {
		if line == "FAIL\n" || line == "PASS\n" {
			return true
		}
	}
	return false
}
