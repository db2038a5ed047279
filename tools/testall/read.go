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

// source is where events come from.
type source struct {
	mark string // stands before names of packages when they are shown

	// whole says whether a package, by its import path without that of the project, is one
	// of whole machines, whose tests get a second try; nil: none is.
	whole func(pkg string) bool
	// again runs tests of such a package another time, which flags of go test choose, and
	// has t count them.
	again func(ctx context.Context, t *tally, importPath string, choice ...string) error
}

// reading is a stream of events that is being read.
type reading struct {
	*tally
	source
	packages map[string]*packageRun // those that have not ended
	told     int                    // failures
}

// packageRun is one package's tests, until it has ended: a test counts with its subtests, and
// what it counts for can depend on how the package ends.
type packageRun struct {
	importPath string
	text       strings.Builder // its own output, beside that of its tests
	raced      bool            // The race detector has reported. A race is a fault even if a second try does not meet it.
	tests      []*testRun      // of the top level, as they began
}

// testRun is one test of the top level, with its subtests.
type testRun struct {
	name   string
	output map[string]*strings.Builder // of it and its subtests, those that have not ended
	result string                      // "" until it has ended
	results
}

// read takes a stream of events, and returns how many failures it told of.
func (t *tally) read(r io.Reader, from source) (failures int, err error) {
	in := &reading{tally: t, source: from, packages: map[string]*packageRun{}}
	sc := bufio.NewScanner(r)
	sc.Buffer(nil, 16<<20)
	for sc.Scan() {
		var e event
		if err := json.Unmarshal(sc.Bytes(), &e); err != nil {
			t.say(sc.Text() + "\n")
			continue
		}
		in.event(&e)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range in.packages { // their events were cut off
		for _, test := range p.tests {
			t.add(&test.results)
		}
	}
	return in.told, sc.Err()
}

func (in *reading) event(e *event) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if e.Action == "build-output" { // it names no package
		fmt.Fprint(in.out, e.Output)
		return
	}
	pkg := strings.TrimPrefix(e.Package, modulePath+"/")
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
			in.endTest(in.mark+pkg+" "+e.Test, p.test(e.Test), e)
		}
	}
}

// test is the run of a test's top level.
func (p *packageRun) test(name string) *testRun {
	top, _, _ := strings.Cut(name, "/")
	i := slices.IndexFunc(p.tests, func(t *testRun) bool { return t.name == top })
	if i < 0 {
		i = len(p.tests)
		p.tests = append(p.tests, &testRun{name: top, output: map[string]*strings.Builder{}})
	}
	return p.tests[i]
}

// endTest takes the end of a test in, or of a subtest; the caller holds mu.
func (in *reading) endTest(name string, test *testRun, e *event) {
	text := ""
	if b := test.output[e.Test]; b != nil {
		text = b.String()
	}
	delete(test.output, e.Test)
	if e.Test == test.name {
		test.result, in.seconds[name] = e.Action, e.Elapsed
	}
	test.note(e.Test, e.Action)
	test.note(name, e.Action)
	switch e.Action {
	case "pass":
		test.passed++
		if !in.verbose && e.Elapsed >= long && e.Test == test.name {
			fmt.Fprintf(in.out, "ok    %s (%.1f s)\n", name, e.Elapsed)
		}
	case "skip":
		test.skipped++
		test.skips = append(test.skips, name+": "+strings.TrimSpace(reason(text)))
	case "fail":
		in.told++
		test.fail(name, text)
		in.sayFailed(name, text)
	}
	if in.verbose {
		fmt.Fprintf(in.out, "  %-4s  %s (%.2f s)\n", e.Action, name, e.Elapsed)
	}
}

// endPackage takes the end of a package in; the caller holds mu.
func (in *reading) endPackage(pkg string, p *packageRun, e *event) {
	delete(in.packages, pkg)
	name := in.mark + pkg
	in.tally.packages = append(in.tally.packages, packageTime{name, e.Elapsed})
	blamed := slices.ContainsFunc(p.tests, func(t *testRun) bool { return t.failed > 0 })
	var own results // of the package, where it runs out of time or fails without a test to blame
	if e.Action == "fail" && (!blamed || strings.Contains(p.unended(), "panic: test timed out")) {
		in.told++
		text := p.unended() + p.text.String()
		own.fail(name, text)
		in.sayFailed(name, text)
	}
	if word := map[string]string{"pass": "ok", "fail": "FAIL"}[e.Action]; word != "" {
		fmt.Fprintf(in.out, "%-5s %s (%.1f s)\n", word, name, e.Elapsed)
	}
	if e.Action == "fail" && e.FailedBuild == "" && !p.raced && in.whole != nil && in.whole(pkg) {
		in.hold(name, p, &own)
		return
	}
	in.add(&own)
	for _, test := range p.tests {
		in.add(&test.results)
	}
}

// unended is the output of the tests that had not ended when their package did: of a panic or
// a time-out, it has the reason.
func (p *packageRun) unended() string {
	var text strings.Builder
	for _, test := range p.tests {
		for _, output := range test.output {
			text.WriteString(output.String())
		}
	}
	return text.String()
}

// complete reports whether all tests of a package ran: its binary said so at the end. One that
// panicked, ran out of time or was killed did not.
func (p *packageRun) complete() bool {
	for line := range strings.Lines(p.text.String()) {
		if line == "FAIL\n" || line == "PASS\n" {
			return true
		}
	}
	return false
}
