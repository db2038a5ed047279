package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// The values of -long.
const (
	longBudget  = "budget"
	longChanged = "changed"
	longAll     = "all"
)

type options struct {
	chosen         []string // selected parts
	long           string
	run            *regexp.Regexp
	budget         time.Duration
	began          time.Time // start of the time budget
	check, verbose bool
	short, list    bool
	writeCosts     bool
	since          string
}

const usage = `usage: testall [flags]

Runs the tests and reports how long they took.
  testall -parts unit,vm
  testall -long all
  testall -long changed -parts cluster -run tools/e2e/media
  testall -long all -since HEAD~20 -list
  testall -short
  testall -v

`

// parse parses the flags. For -help, it writes the help to out and returns flag.ErrHelp.
func parse(args []string, out io.Writer) (options, error) {
	const op = "parse flags"
	var o options
	names := strings.Join(partNames(), ",")
	fs := flag.NewFlagSet("testall", flag.ContinueOnError)
	fs.SetOutput(io.Discard) // main reports errors, so they are printed only once
	only := fs.String("parts", names, "comma-separated `parts` to run")
	fs.StringVar(&o.long, "long", longBudget, "which long tests to run: budget (those that fit), changed (those whose files changed since they passed) or all")
	fs.StringVar(&o.since, "since", "", fmt.Sprintf("with -long all, skip the tests that passed at this `commit` or later; otherwise, the base for tests that have not run here (default HEAD~%d)", recentCommits))
	fs.BoolVar(&o.list, "list", false, "only list the selected long tests")
	fs.BoolVar(&o.writeCosts, "write-costs", false, "only copy the costs that this checkout has measured to "+costsFile)
	turn := fs.String("turn", "", "`all` is the same as -long all")
	run := fs.String("run", "", "run only the long tests whose \"PACKAGE TEST\" matches this `pattern`")
	fs.DurationVar(&o.budget, "budget", defaultBudget, "target duration of the whole run, with -long budget")
	began := fs.Int64("began", time.Now().Unix(), "start of the time budget, in Unix `seconds`")
	fs.BoolVar(&o.check, "check", false, "only check whether this user can run the tests")
	fs.BoolVar(&o.short, "short", false, "run the short tests instead of the parts, and count the tests that need more")
	fs.BoolVar(&o.verbose, "v", false, "print every test as it finishes")
	fs.Usage = func() {
		fmt.Fprint(fs.Output(), usage)
		fs.PrintDefaults()
	}
	err := fs.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fs.SetOutput(out)
		fs.Usage()
		return o, err
	case err != nil:
		return o, errs.E(errs.Invalid, op, "%w", err).WithHint("see testall -help")
	case fs.NArg() > 0:
		return o, errs.E(errs.Invalid, op, "unexpected argument %q", fs.Arg(0)).WithHint("select parts with -parts")
	case *turn == longAll:
		o.long = longAll
	case *turn != "":
		return o, errs.E(errs.Invalid, op, "invalid value %q", *turn).WithField("-turn").WithHint("select long tests with -long and -run")
	}
	if !slices.Contains([]string{longBudget, longChanged, longAll}, o.long) {
		return o, errs.E(errs.Invalid, op, "invalid value %q", o.long).WithField("-long").WithHint("use budget, changed or all")
	}
	if o.run, err = regexp.Compile(*run); err != nil {
		return o, errs.E(errs.Invalid, op, "%w", err).WithField("-run").WithHint("use a regular expression, such as TestISO|TestDisk")
	}
	o.began, o.chosen = time.Unix(*began, 0), strings.Split(*only, ",")
	for _, c := range o.chosen {
		if !slices.Contains(partNames(), c) {
			return o, errs.E(errs.Invalid, op, "unknown part %q", c).WithField("-parts").WithHint("choose from %s", names)
		}
	}
	return o, nil
}
