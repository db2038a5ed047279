package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// System tests, which boot machines or run replicas, depend on more than the product: they are affected by host load
// and by emulated CPUs. A system test that fails is retried once, on its own. If the retry passes, the run passes
// and the summary lists the test as flaky. Other tests are never retried, because an intermittent failure in one of
// them is a bug.

const (
	// maxRetries is the maximum number of tests that are retried. More failures than this indicate a real problem.
	maxRetries = 3
	// retryTimeout limits the total time for all retries in `make test`, including boots.
	retryTimeout = 10 * time.Minute
)

// pendingRetry is a failed test, or an aborted package, that may be retried.
type pendingRetry struct {
	name string // same format as failure.name
	results
	retry func(context.Context, *tally) error
}

// queueRetries queues the failures of a system test package for a retry, and counts the other results. own holds
// package-level failures that no test accounts for. The caller must hold mu.
//
// If the package aborted partway through, all tests that did not pass form a single retry, because some of them may
// never have started.
func (in *eventReader) queueRetries(name string, p *packageRun, own *results) {
	var passed []string
	broken := &pendingRetry{name: name, results: *own}
	complete := p.complete()
	for _, test := range p.tests {
		switch {
		case complete && own.failed > 0: // the package failed after its tests had finished
			broken.add(&test.results)
		case test.result == "pass" || test.result == "skip":
			in.add(&test.results)
			passed = append(passed, regexp.QuoteMeta(test.name))
		case complete:
			in.retries = append(in.retries, &pendingRetry{name + " " + test.name, test.results, in.retryFunc(p, "-run=^"+regexp.QuoteMeta(test.name)+"$")})
		default:
			broken.add(&test.results)
		}
	}
	if complete && own.failed == 0 {
		return
	}
	var selection []string
	if len(passed) > 0 {
		selection = append(selection, "-skip=^("+strings.Join(passed, "|")+")$")
	}
	broken.retry = in.retryFunc(p, selection...)
	in.retries = append(in.retries, broken)
}

func (in *eventReader) retryFunc(p *packageRun, selection ...string) func(context.Context, *tally) error {
	return func(ctx context.Context, t *tally) error { return in.retry(ctx, t, p.importPath, selection...) }
}

// runRetries runs the queued retries one at a time and counts their results. Nothing else may run concurrently.
func (t *tally) runRetries(ctx context.Context, limit time.Duration) {
	pending := t.retries
	t.retries = nil
	if len(pending) > maxRetries {
		t.noRetryReason = fmt.Sprintf("No tests were retried: %d system tests failed, and more than %d failures indicate a real problem.", len(pending), maxRetries)
	}
	if len(pending) == 0 || t.noRetryReason != "" || ctx.Err() != nil {
		for _, first := range pending {
			t.add(&first.results)
		}
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("retries are limited to %s in total", limit))
	defer cancel()
	for _, first := range pending {
		t.print(fmt.Sprintf("== retry: %s\n", first.name))
		second := newTally(t.out, t.verbose)
		err := first.retry(ctx, second)
		if err == nil && second.failed == 0 && second.passed > 0 {
			t.add(&second.results)
			t.deferred = append(t.deferred, second.deferred...)
			t.flaky = append(t.flaky, failure{first.name, first.text()})
			continue
		}
		switch {
		case ctx.Err() != nil:
			err = fmt.Errorf("the retry was aborted: %w", context.Cause(ctx))
		case err == nil && second.failed == 0:
			err = errors.New("no test passed")
		}
		if err != nil {
			second.fail(first.name, err.Error()+"\n")
		}
		t.add(&first.results)
		last := &t.failures[len(t.failures)-1]
		last.text += "    It failed again when retried on its own:\n" + second.text()
	}
	t.recordTime("retries", time.Since(began))
}

// text returns the output of all failures.
func (r *results) text() string {
	var text strings.Builder
	for _, f := range r.failures {
		text.WriteString(f.text)
	}
	return text.String()
}
