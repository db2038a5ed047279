package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// The values of -select.
const (
	selectAll     = "all"
	selectChanged = "changed"
)

type options struct {
	chosen        []string // selected parts
	packages      []string // patterns of go list
	selection     string
	run           *regexp.Regexp
	budget        time.Duration // 0 means unlimited
	began         time.Time     // start of the budget
	verbose, list bool
	writeCosts    bool
	since         string
}

const usage = `usage: testall [flags] [packages]

Runs the tests and reports how long they took.
  testall -parts short ./qemu ./image/...
  testall -budget 30m
  testall -select changed -parts cluster -run tools/e2e/media
  testall -since HEAD~20 -list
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
	fs.StringVar(&o.selection, "select", selectAll, "which tasks to run after the short tests: all, or changed (those that failed, or whose files changed since they passed)")
	fs.StringVar(&o.since, "since", "", "skip the tasks that passed at this `commit` or later; also the base for tasks that have not run here (default: "+recentWork.String()+" before HEAD)")
	fs.BoolVar(&o.list, "list", false, "only list the selected tasks")
	fs.BoolVar(&o.writeCosts, "write-costs", false, "only copy the costs that this checkout has measured to "+costsFile)
	run := fs.String("run", "", "after the short tests, run only the tasks whose name in -list matches this `pattern`")
	fs.DurationVar(&o.budget, "budget", 0, "start no task that would end later than this (default: no limit)")
	began := fs.Int64("began", time.Now().Unix(), "start of the budget, in Unix `seconds`")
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
	case o.selection != selectAll && o.selection != selectChanged:
		return o, errs.E(errs.Invalid, op, "invalid value %q", o.selection).WithField("-select").WithHint("use all or changed")
	case o.budget < 0:
		return o, errs.E(errs.Invalid, op, "invalid value %s", o.budget).WithField("-budget").WithHint("use a duration such as 30m")
	}
	o.packages = fs.Args()
	for _, pattern := range o.packages {
		if !strings.HasPrefix(pattern, "./") {
			return o, errs.E(errs.Invalid, op, "unexpected argument %q", pattern).WithHint("name packages after the flags, as in ./qemu or ./agent/...")
		}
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

// asksFor reports whether the flags and packages include a task.
func (o options) asksFor(k task) bool {
	matches := func(pattern string) bool {
		if dir, ok := strings.CutSuffix(path.Clean(pattern), "..."); ok {
			return strings.HasPrefix(k.pkg+"/", dir)
		}
		return path.Clean(pattern) == k.pkg
	}
	return slices.Contains(o.chosen, k.part) && o.run.MatchString(k.name()) && (len(o.packages) == 0 || slices.ContainsFunc(o.packages, matches))
}

// asksForEverything reports whether each required test must either run or be omitted.
func (o options) asksForEverything() bool {
	missing := func(name string) bool { return !slices.Contains(o.chosen, name) }
	return !slices.ContainsFunc(partNames(), missing) && o.run.String() == "" && len(o.packages) == 0
}
