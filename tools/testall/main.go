// Testall runs the project's tests and reports how long they took. Its last line is "N passed, N failed, N skipped".
// docs/develop/testing.md describes the kinds of tests.
//
//	bin/testall                    # every test
//	bin/testall -budget 70m        # the short tests, and those that fit
//	bin/testall -parts short,vm    # selected parts
//
// The short tests always run in full. The other parts (parts.go) consist of tasks (task.go), which run in order of
// priority while there is time (schedule.go). The tasks that pass are recorded in this checkout (record.go).
//
// A system test that fails is retried once at the end, on its own (see retry.go). If the retry passes, the test
// counts as passed, and the summary lists it as flaky with the output of its first failure.
//
// Tests and subtests are counted alike. A package that fails without a failing test, because of a build error, panic
// or timeout, counts as one failure. When all parts run, a required test (see required.go) also counts as a failure
// if it was skipped, or if it did not run and was not deliberately omitted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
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
	if err == nil && !o.list && !o.writeCosts {
		err = checkPrivileges(os.Geteuid(), o.chosen)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: %v\nhint: %s\n", err, errs.HintOf(err))
		os.Exit(2)
	}
	c, err := newCatalog(ctx, ".", o.since)
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: find the tests: %v\n", err)
		os.Exit(2)
	}
	switch {
	case o.list:
		queue, _ := c.queue(o, c.tasks)
		for _, k := range queue {
			fmt.Printf("%s: %s\n", k.name(), c.status(k))
		}
	case o.writeCosts:
		if err := c.costs.write(costsFile, c.tasks); err != nil {
			fmt.Fprintf(os.Stderr, "testall: %v\n", err)
			os.Exit(2)
		}
	default:
		os.Exit(runTests(ctx, o, c))
	}
}

// runTests runs the selected tests, and returns the exit status.
func runTests(ctx context.Context, o options, c *catalog) int {
	t := newTally(os.Stdout, o.verbose)
	if before := time.Since(o.began); before > time.Minute {
		t.recordTime("before the tests", before)
	}
	tasks := c.tasks
	if slices.Contains(o.chosen, partShort) {
		runShort(ctx, t, o.packages)
		tasks = withoutShortTests(tasks, t.deferred)
	}
	s := newSchedule(c, o, measureSlowness())
	s.run(ctx, t, tasks)
	t.runRetries(ctx, s.retryLimit())
	if ctx.Err() != nil {
		t.failPart("all", context.Cause(ctx))
	}
	if err := c.save(t, s.finished, time.Now()); err != nil {
		t.failPart("record", err)
	}
	t.recordTime("in total", time.Since(o.began))
	if !o.asksForEverything() {
		return t.summary(nil, false)
	}
	return t.summary(requiredTests, true)
}

func runShort(ctx context.Context, t *tally, packages []string) {
	if len(packages) == 0 {
		packages = []string{"./..."}
	}
	t.print("== " + partShort + "\n")
	start := time.Now()
	if err := short(ctx, t, packages); err != nil {
		t.failPart(partShort, err)
	}
	t.recordTime(partShort, time.Since(start))
}
