package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Tests of whole machines and of replicas depend on more than the product: on how busy the host is, and
// on emulated processors. One that fails runs once more, alone. If it passes then, the run
// passes, and the summary names the test as unsteady. Other tests get no second try: one of
// them that fails now and then is wrong.

const (
	// mostAgain is how many second tries there may be. More failures are no accident.
	mostAgain = 3
	// timeAgain is what all of them may take in `make test`, boots included.
	timeAgain = 10 * time.Minute
)

// firstTry is a test that failed, or a package that broke, and may be tried again.
type firstTry struct {
	name string // as failures are named
	results
	again func(context.Context, *tally) error
}

// hold keeps what failed in a package of whole machines for a second try, and counts the
// rest; own is what failed without a test to blame. The caller holds mu.
//
// Of a package that broke in the middle, all tests that did not pass are one first try:
// some of them may never have begun.
func (in *reading) hold(name string, p *packageRun, own *results) {
	var passed []string
	broken := &firstTry{name: name, results: *own}
	complete := p.complete()
	for _, test := range p.tests {
		switch {
		case complete && own.failed > 0: // it failed after its tests
			broken.add(&test.results)
		case test.result == "pass" || test.result == "skip":
			in.add(&test.results)
			passed = append(passed, regexp.QuoteMeta(test.name))
		case complete:
			in.held = append(in.held, &firstTry{name + " " + test.name, test.results, in.repeat(p, "-run=^"+regexp.QuoteMeta(test.name)+"$")})
		default:
			broken.add(&test.results)
		}
	}
	if complete && own.failed == 0 {
		return
	}
	var choice []string
	if len(passed) > 0 {
		choice = append(choice, "-skip=^("+strings.Join(passed, "|")+")$")
	}
	broken.again = in.repeat(p, choice...)
	in.held = append(in.held, broken)
}

func (in *reading) repeat(p *packageRun, choice ...string) func(context.Context, *tally) error {
	return func(ctx context.Context, t *tally) error { return in.again(ctx, t, p.importPath, choice...) }
}

// tryAgain gives what is held its second try, one after the other, and counts what that comes
// to. Nothing else may run.
func (t *tally) tryAgain(ctx context.Context, limit time.Duration) {
	held := t.held
	t.held = nil
	if len(held) > mostAgain {
		t.untried = fmt.Sprintf("No test got a second try: %d of whole machines failed, and more than %d are no accident.", len(held), mostAgain)
	}
	if len(held) == 0 || t.untried != "" || ctx.Err() != nil {
		for _, first := range held {
			t.add(&first.results)
		}
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("all second tries together may take %s", limit))
	defer cancel()
	for _, first := range held {
		t.say(fmt.Sprintf("== second try: %s\n", first.name))
		second := newTally(t.out, t.verbose)
		err := first.again(ctx, second)
		if err == nil && second.failed == 0 && second.passed > 0 {
			t.add(&second.results)
			t.unsteady = append(t.unsteady, failure{first.name, first.text()})
			continue
		}
		switch {
		case ctx.Err() != nil:
			err = fmt.Errorf("it was ended: %w", context.Cause(ctx))
		case err == nil && second.failed == 0:
			err = errors.New("no test passed")
		}
		if err != nil {
			second.fail(first.name, err.Error()+"\n")
		}
		t.add(&first.results)
		last := &t.failures[len(t.failures)-1]
		last.text += "    It did not pass the second try, alone:\n" + second.text()
	}
	t.took("again", time.Since(began))
}

// text is the output of all that failed.
func (r *results) text() string {
	var text strings.Builder
	for _, f := range r.failures {
		text.WriteString(f.text)
	}
	return text.String()
}
