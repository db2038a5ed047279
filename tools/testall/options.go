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
	chosen         []string // parts
	long           string
	run            *regexp.Regexp
	budget         time.Duration
	began          time.Time // when the budget began to run
	check, verbose bool
}

const usage = `usage: testall [flags]

Runs the tests, and says what that took.
  testall -parts unit,vm
  testall -long all
  testall -long changed -parts cluster -run tools/e2e/media
  testall -v

`

// parse reads the flags. Help goes to out, and is flag.ErrHelp then.
func parse(args []string, out io.Writer) (options, error) {
	const op = "read flags"
	var o options
	names := strings.Join(partNames(), ",")
	fs := flag.NewFlagSet("testall", flag.ContinueOnError)
	fs.SetOutput(io.Discard) // wrong flags are told once, by main
	only := fs.String("parts", names, "comma-separated `parts` to run")
	fs.StringVar(&o.long, "long", longBudget, "which long tests: those that fit the budget, those whose files have changed since they passed, or all")
	turn := fs.String("turn", "", "`all` is the same as -long all")
	run := fs.String("run", "", "only the long tests whose \"PACKAGE TEST\" matches this `pattern`")
	fs.DurationVar(&o.budget, "budget", defaultBudget, "how long the whole run should take, with -long budget")
	began := fs.Int64("began", time.Now().Unix(), "when the budget began to run, in `seconds` since 1970")
	fs.BoolVar(&o.check, "check", false, "only say whether this user may run them")
	fs.BoolVar(&o.verbose, "v", false, "print every test as it ends")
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
		return o, errs.E(errs.Invalid, op, "%q: it takes flags only", fs.Arg(0)).WithHint("name parts with -parts")
	case *turn == longAll:
		o.long = longAll
	case *turn != "":
		return o, errs.E(errs.Invalid, op, "there is no turn %q", *turn).WithField("-turn").WithHint("choose long tests with -long and -run")
	}
	if !slices.Contains([]string{longBudget, longChanged, longAll}, o.long) {
		return o, errs.E(errs.Invalid, op, "%q is no choice of long tests", o.long).WithField("-long").WithHint("there are budget, changed and all")
	}
	if o.run, err = regexp.Compile(*run); err != nil {
		return o, errs.E(errs.Invalid, op, "%w", err).WithField("-run").WithHint("write a regular expression, such as TestISO|TestDisk")
	}
	o.began, o.chosen = time.Unix(*began, 0), strings.Split(*only, ",")
	for _, c := range o.chosen {
		if !slices.Contains(partNames(), c) {
			return o, errs.E(errs.Invalid, op, "there is no part %q", c).WithField("-parts").WithHint("there are %s", names)
		}
	}
	return o, nil
}
