// Testall runs the tests of the project and says what that took. Its last line counts: "N passed, N failed,
// N skipped". docs/develop/testing.md describes the kinds of tests.
//
//	bin/testall                  # what every commit has to pass
//	bin/testall -long all        # every test
//	bin/testall -parts unit,vm   # some parts
//
// The parts of parts.go always run whole. Long tests (long.go) follow, as far as they are chosen (choose.go), and those
// that pass are recorded (record.go).
//
// A test of whole machines that fails runs once more at the end, alone (see again.go). If it
// passes then, it counts as passed, and the summary names it as unsteady, with the output of its
// first failure.
//
// Tests and subtests are counted alike. A package that fails without naming a test (it
// does not build, it panics, it times out) counts as one failure. So does, when all parts
// run, a promised proof (see shown.go) that was skipped, or was not run though it was not left out.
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
	if err == nil {
		err = permitted(os.Geteuid(), o.chosen)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: %v\nhint: %s\n", err, errs.HintOf(err))
		os.Exit(2)
	}
	long, err := newLongRun(ctx, ".")
	if err != nil {
		fmt.Fprintf(os.Stderr, "testall: look for the long tests: %v\n", err)
		os.Exit(2)
	}
	if o.check {
		return
	}
	t := newTally(os.Stdout, o.verbose)
	runParts(ctx, t, o.chosen, long.all)
	long.run(ctx, t, long.pick(t, o, time.Since(o.began)))
	limit := timeAgain
	if o.long != longBudget {
		limit *= mostAgain
	}
	t.tryAgain(ctx, limit)
	if err := long.save(t, time.Now()); err != nil {
		t.broken("record", err)
	}
	t.took("in all", time.Since(o.began))
	missing := func(name string) bool { return !slices.Contains(o.chosen, name) }
	os.Exit(t.summary(shown, !slices.ContainsFunc(partNames(), missing) && o.run.String() == ""))
}

// runParts runs the chosen parts that have no long tests.
func runParts(ctx context.Context, t *tally, chosen []string, long []longTest) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, p := range parts {
		if p.run == nil || !slices.Contains(chosen, p.name) {
			running.Wait() // A part runs only beside the next one of the list.
			continue
		}
		t.say(fmt.Sprintf("== %s: %s\n", p.name, p.what))
		running.Go(func() {
			start := time.Now()
			if err := p.run(ctx, t, long); err != nil {
				t.broken(p.name, err)
			}
			t.took(p.name, time.Since(start))
		})
		if !p.withNext {
			running.Wait()
		}
	}
}
