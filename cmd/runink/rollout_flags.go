package main

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodelist"
)

const detachUsage = "start the rollout without waiting for it"

// rolloutFlags are the flags of the commands that start a rollout.
type rolloutFlags struct {
	pace           upgrade.Pace
	label          string
	maxUnavailable string
	detach         bool
}

func (f *rolloutFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.label, "nodes-with", "", "select only the nodes with this label, as KEY or KEY=VALUE")
	fl.StringVar(&f.maxUnavailable, "max-unavailable", "10%", "number or percentage of the nodes that may drain or restart together; at least one node")
	fl.Int32Var(&f.pace.Canaries, "canaries", 1, "number of workers that restart before the others")
	fl.DurationVar(&f.pace.Soak, "soak", time.Minute, "time for which the canaries must stay healthy")
	fl.Int32Var(&f.pace.MaxFailures, "max-failures", 0, "number of workers that may fail after the canaries without stopping the rollout")
	fl.DurationVar(&f.pace.Backfill, "backfill", 30*time.Minute, "longest time limit of a job that may start on a draining node; 0 allows none")
	fl.DurationVar(&f.pace.Timeout, "timeout", 10*time.Minute, "time for a restarted node to become ready, and for this command to wait for a drain")
	fl.BoolVar(&f.detach, "detach", false, detachUsage)
}

func (f *rolloutFlags) parse(c *clusterCmd) (upgrade.Group, upgrade.Pace, error) {
	names, err := nodelist.Expand(c.args...)
	pace := f.pace
	digits, percent := strings.CutSuffix(f.maxUnavailable, "%")
	limit, limitErr := strconv.ParseInt(digits, 10, 32)
	pace.MaxUnavailable, pace.Percent = int32(limit), percent
	switch op := "node " + c.Name(); {
	case pace.Timeout <= 0:
		err = errs.E(errs.Invalid, op, "%s is not a positive duration", pace.Timeout).WithField("--timeout").WithHint("use a duration such as 10m, the default")
	case limitErr != nil || limit < 1 || percent && limit > 100:
		err = errs.E(errs.Invalid, op, "%q is not a positive number or a percentage", f.maxUnavailable).WithField("--max-unavailable").WithHint("use a value such as 20 or 25%%")
	case pace.Canaries < 0 || pace.MaxFailures < 0 || pace.Soak < 0 || pace.Backfill < 0:
		err = badUsage(c, "--canaries, --max-failures, --soak and --backfill must not be negative")
	}
	return upgrade.Group{Names: names, Label: f.label}, pace, err
}
