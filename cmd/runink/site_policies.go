package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// hoursFlag is a flag in hours that sets an optional number of seconds.
type hoursFlag struct{ seconds **int64 }

func (hoursFlag) Type() string   { return "HOURS" }
func (hoursFlag) String() string { return "" }

func (f hoursFlag) Set(text string) error {
	hours, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(hours) || hours < 0 || hours > 1e11 {
		return errors.New("expected a number of hours, such as 5000 or 0.5")
	}
	*f.seconds = new(int64(math.Round(hours * 3600)))
	return nil
}

func hoursText(seconds *int64) string {
	if seconds == nil {
		return "-"
	}
	return fmt.Sprintf("%.2f", float64(*seconds)/3600)
}

func newBudgetCmd() *cobra.Command {
	b := &v1.Budget{}
	var halfLife time.Duration
	c, put := siteKind{
		name: "budget", short: "Limit the CPU and GPU hours of a herd, user or QOS", sample: "analytics", flags: "--cpu-hours 50000 --gpu-hours 2000 --period monthly",
		build: func(name string) (*v1.Site, error) {
			b.Name, b.HalfLifeSeconds = name, wholeSeconds(halfLife)
			return &v1.Site{Budgets: []*v1.Budget{b}}, nil
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Budgets: s.Budgets} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "CPU HOURS", "CPU USED", "GPU HOURS", "GPU USED", "PERIOD", "HALF-LIFE")
			for _, b := range s.Budgets {
				row(w, b.Name, hoursText(b.CpuSeconds), hoursText(b.UsedCpuSeconds), hoursText(b.GpuSeconds), hoursText(b.UsedGpuSeconds), cmp.Or(b.Period, "none"), secondsText(b.HalfLifeSeconds))
			}
		},
	}.commands()
	put.Long = "Create or replace a budget for jobs and pipelines. BUDGET is HERD, USER@HERD or qos=QOS. Replacing a budget\nkeeps its usage."
	f := put.Flags()
	f.Var(hoursFlag{&b.CpuSeconds}, "cpu-hours", "limit on allocated CPU time (default: no limit)")
	f.Var(hoursFlag{&b.GpuSeconds}, "gpu-hours", "limit on allocated GPU time (default: no limit)")
	f.Var(hoursFlag{&b.UsedCpuSeconds}, "used-cpu-hours", "overwrite the CPU time used so far")
	f.Var(hoursFlag{&b.UsedGpuSeconds}, "used-gpu-hours", "overwrite the GPU time used so far")
	f.StringVar(&b.Period, "period", "", "reset the usage daily, weekly, monthly, quarterly or yearly (default: never)")
	durationVar(f, &halfLife, "half-life", "half-life of the usage (0 for no decay)")
	return c
}

func newSubmitFilterCmd() *cobra.Command {
	rule := &v1.SubmitFilter{}
	var reject bool
	var put *cobra.Command
	c, put := siteKind{
		name: "submit-filter", kind: "filter", short: "Reject or modify batch jobs when they are submitted", sample: "gpu-jobs",
		flags: "--when 'gpus > 0' --set partition=gpu", required: []string{"when"},
		build: func(name string) (*v1.Site, error) {
			keepsAction := put.CalledAs() == "" && !put.Flags().Changed("reject") && !put.Flags().Changed("set") // in the set subcommand
			if reject == (len(rule.Set) > 0) && !keepsAction {
				return nil, errs.E(errs.Invalid, "put submit filter", "exactly one of --reject and --set is required").WithHint("use two filters to do both")
			}
			rule.Name = name
			return &v1.Site{Filters: []*v1.SubmitFilter{rule}}, nil
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Filters: s.Filters} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "WHEN", "ACTION", "MESSAGE")
			for _, f := range s.Filters {
				var options []string
				for name, value := range mapsx.Sorted(f.Set) {
					options = append(options, name+"="+value)
				}
				row(w, f.Name, f.When, cmp.Or(strings.Join(options, " "), "reject"), f.Message)
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&rule.When, "when", "", "`CONDITION` on the job, in the Common Expression Language")
	f.BoolVar(&reject, "reject", false, "reject the job with --message")
	setsField(f, "reject", "set")
	f.StringToStringVar(&rule.Set, "set", nil, "sbatch `OPTIONS` to set: account, comment, constraint, nice, partition, qos, reservation or time")
	f.StringVar(&rule.Message, "message", "", "`TEXT` to show to the user")
	return c
}
