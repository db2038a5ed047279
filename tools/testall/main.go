// Testall runs the project's tests and reports how long they took. Its last line is "N passed, N failed, N skipped".
// docs/develop/testing.md describes the kinds of tests.
//
//	bin/testall                    # the tests that every commit must pass
//	bin/testall -long all          # every test
//	bin/testall -parts unit,vm     # selected parts
//
// The parts in parts.go always run in full. They are followed by the long tests (long.go) that are selected
// (choose.go), and the long tests that pass are recorded in this checkout (record.go).
//
// A system test that fails is retried once at the end, on its own (see retry.go). If the retry passes, the test
// counts as passed, and the summary lists it as flaky with the output of its first failure.
//
// Tests and subtests are counted alike. A package that fails without a failing test, because of a build error, panic
// or timeout, counts as one failure. When all parts run, a required test (see required.go) also counts as a failure
// if it was skipped, or if it did not run and was not deliberately left out.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parse(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil && o.short {
		os.Exit(runShort(ctx, newTally(os.Stdout, o.verbose)))
	}
	if err == nil && !o.list && !o.writeCosts {
		err = checkPrivileges(os.Geteuid(), o.chosen)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: %v\nhint: %s\n", err, errs.HintOf(err))
		os.Exit(2)
	}
	long, err := newLongRun(ctx, ".", o.since)
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: find the long tests: %v\n", err)
		os.Exit(2)
	}
	switch {
	case o.check:
	case o.list:
		chosen, _ := long.pick(o, 0)
		for _, l := range chosen {
			fmt.Printf("%s: %s\n", l.name(), long.status(l))
		}
	case o.writeCosts:
		if err := long.costs.write(costsFile, long.all); err != nil {
			fmt.Fprintf(os.Stderr, "testall: %v\n", err)
			os.Exit(2)
		}
	default:
		os.Exit(runTests(ctx, o, long))
	}
}

// runTests runs the selected tests, and returns the exit status.
func runTests(ctx context.Context, o options, long *longRun) int {
	t := newTally(os.Stdout, o.verbose)
	runParts(ctx, t, o.chosen, long.all)
	chosen, left := long.pick(o, time.Since(o.began))
	t.leftOut = left
	long.run(ctx, t, chosen)
	limit := retryTimeout
	if o.long != longBudget {
		limit *= maxRetries
	}
	t.runRetries(ctx, limit)
	if err := long.save(t, time.Now()); err != nil {
		t.failPart("record", err)
	}
	t.recordTime("in total", time.Since(o.began))
	missing := func(name string) bool { return !slices.Contains(o.chosen, name) }
	return t.summary(requiredTests, !slices.ContainsFunc(partNames(), missing) && o.run.String() == "")
}

// runParts runs the selected parts, except those that consist of long tests.
func runParts(ctx context.Context, t *tally, chosen []string, long []longTest) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, p := range parts {
		if p.run == nil || !slices.Contains(chosen, p.name) {
			running.Wait() // a part may overlap only with the next part in the list
			continue
		}
		t.print(fmt.Sprintf("== %s: %s\n", p.name, p.what))
		running.Go(func() {
			start := time.Now()
			if err := p.run(ctx, t, long); err != nil {
				t.failPart(p.name, err)
			}
			t.recordTime(p.name, time.Since(start))
		})
		if !p.withNext {
			running.Wait()
		}
	}
}
