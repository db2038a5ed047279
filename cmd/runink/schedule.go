package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/project"
)

func newScheduleCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "schedule", Short: "Run pipelines on a cron schedule, or when tables change",
		Long: `After you add a pipeline with @schedule to a cluster, the cluster runs it on that schedule. The runs appear
in "runink ps" and belong to the user who added the schedule.`,
		Example: "  runink schedule add report.dsl",
	}, newScheduleAddCmd(), newScheduleListCmd(), newSchedulePartitionsCmd(), newSchedulePauseCmd(), newScheduleResumeCmd(), newScheduleRemoveCmd())
}

func newSchedulePauseCmd() *cobra.Command {
	c := newScheduleActionCmd("pause", "Pause a schedule", func(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		s, err := cl.Pause(c.Context(), &v1.PauseScheduleRequest{Herd: s.Herd, Name: s.Name})
		if err != nil {
			return err
		}
		return emitf(c, s, "schedule %s of herd %s is paused\n", s.Name, s.Herd)
	})
	return withOutputFlag(c)
}

func newScheduleResumeCmd() *cobra.Command {
	c := newScheduleActionCmd("resume", "Resume a paused or stopped schedule from its next run time", func(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		return emitReply(c, cl.Resume, &v1.ResumeScheduleRequest{Herd: s.Herd, Name: s.Name}, func(w io.Writer, s *v1.Schedule) {
			fmt.Fprintf(w, "resumed schedule %s of herd %s", s.Name, s.Herd)
			if s.Next != nil {
				fmt.Fprintf(w, "; next run at %s", formatTime(s.Next))
			}
			fmt.Fprintln(w)
		})
	})
	return withOutputFlag(c)
}

func newScheduleRemoveCmd() *cobra.Command {
	return newScheduleActionCmd("remove", "Remove a schedule and keep its runs", func(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		return invoke(c, cl.Delete, &v1.DeleteScheduleRequest{Herd: s.Herd, Name: s.Name})
	})
}

// newScheduleActionCmd returns a command that applies action to one schedule.
func newScheduleActionCmd(verb, short string, action func(command, v1.ScheduleServiceClient, *v1.Schedule) error) *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: verb + " SCHEDULE", Short: short, Args: exactArgs(1, "one SCHEDULE"),
		Example: "  runink schedule " + verb + " report",
		RunE: withAPI(func(c *clusterCmd) error {
			cl := v1.NewScheduleServiceClient(c)
			s, err := findSchedule(c, cl, herd, c.args[0])
			if err != nil {
				return err
			}
			return action(c, cl, s)
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd of the schedule, if several herds have one with this name")
	return c
}

// findSchedule looks up a schedule by name, or else by the end of the name that a project has given it. The herd is required
// only if the name is ambiguous.
func findSchedule(c command, cl v1.ScheduleServiceClient, herd, name string) (*v1.Schedule, error) {
	resp, err := cl.List(c.Context(), &v1.ListSchedulesRequest{Herd: herd})
	if err != nil {
		return nil, err
	}
	found := slicesx.Without(resp.Schedules, func(s *v1.Schedule) bool { return s.Name != name })
	if len(found) == 0 {
		found = slices.DeleteFunc(resp.Schedules, func(s *v1.Schedule) bool { return !project.IsShortName(name, s.Name) })
	}
	var herds []string
	for _, s := range found {
		if s.Name != found[0].Name {
			return nil, badInput(c, "%q may mean %s or %s", name, found[0].Name, s.Name).WithField("SCHEDULE").WithHint("write the whole name")
		}
		herds = append(herds, s.Herd)
	}
	switch len(found) {
	case 0:
		return nil, errs.E(errs.NotFound, c.CommandPath(), "schedule %q not found", name).WithField("SCHEDULE").WithHint("run `runink schedule list` to list schedules")
	case 1:
		return found[0], nil
	}
	return nil, badInput(c, "herds %s each have a schedule %q", strings.Join(herds, ", "), name).
		WithField("--herd").WithHint("add --herd %s", herds[0])
}

func newScheduleAddCmd() *cobra.Command {
	var f runFlags
	var account string
	c := &cobra.Command{
		Use:   "add FILE.dsl|FILE.bundle",
		Short: "Schedule a pipeline according to its @schedule",
		Long: `Build a pipeline, upload it with its inputs, and schedule it to run as its @schedule says. This
replaces an earlier version of the pipeline. Another pipeline with the same file name needs its own @name.

Input files are uploaded once, so every run reads them as they are now. Add the pipeline again when they
change, or read from a table or from an external system such as S3 or PostgreSQL.`,
		Example: "  runink schedule add report.dsl\n  runink schedule add report.dsl --param min_price=2 --herd analytics",
		Args:    exactArgs(1, "one FILE.dsl or FILE.bundle"),
		RunE: withAPI(func(c *clusterCmd) error {
			if err := useTarget(c.Command, c.args[0], statedTarget); err != nil {
				return err
			}
			var setBySchedule []string
			req, err := prepareRun(c.Command, c.Client, c.args[0], f, func(p *plan.Plan, params, inputs map[string]string) error {
				setBySchedule = p.ParamsOfSchedule()
				return adaptForSchedule(p, params, inputs)
			})
			if err != nil {
				return err
			}
			for _, name := range setBySchedule {
				delete(req.Params, name)
			}
			s, err := v1.NewScheduleServiceClient(c).Put(c.Context(), &v1.PutScheduleRequest{
				RequestId: req.RequestId, Herd: req.Herd, BundleDigest: req.BundleDigest, Params: req.Params, Inputs: req.Inputs, Account: account, Terms: req.Terms,
			})
			if err != nil {
				return err
			}
			for _, w := range s.GetWarnings() {
				eprintf(c, "warning: %s\n", sanitize(w))
			}
			return emit(c, s, func(w io.Writer) {
				if s.Times != "" {
					fmt.Fprintf(w, "%s runs at %s (%s), next at %s\n", s.Name, s.Times, cmp.Or(s.Zone, "UTC"), formatTime(s.Next))
				}
				if len(s.On) > 0 {
					fmt.Fprintf(w, "%s runs after each change of %s\n", s.Name, strings.Join(s.On, ", "))
				}
				if s.PartitionBy != "" {
					fmt.Fprintf(w, "%[1]s runs once for each %[2]s; to run past ones now: runink backfill %[1]s --from DATE --to DATE\n", s.Name, s.PartitionBy)
				}
			})
		}),
	}
	addOutputFlag(c)
	fl := c.Flags()
	fl.StringVar(&f.herd, "herd", "", "herd to run in (default: the pipeline's @herd)")
	f.scheduling.add(c)
	fl.DurationVar(&f.scheduling.timeLimit, "time", 0, "time limit for each slice, such as 10m (default: from the QOS)")
	fl.StringVar(&account, "account", "", "service account that the runs act as (default: your own identity)")
	fl.StringArrayVarP(&f.params, "param", "p", nil, "pipeline parameter, as NAME=VALUE (repeatable)")
	fl.StringArrayVarP(&f.inputs, "input", "i", nil, "input file for a source, as SOURCE=FILE (repeatable)")
	addTargetFlag(c)
	addArchFlag(c, &f.archs)
	fl.StringVar(&f.scenario, "scenario", "", "scenario to add, if the file has more than one")
	return c
}

// adaptForSchedule rejects parameters and sources that scheduled runs cannot use. It also sets the parameters that the
// schedule sets for each run, so that the plan can be validated. The caller removes them before it stores the schedule.
func adaptForSchedule(p *plan.Plan, params, inputs map[string]string) error {
	const op = "schedule add"
	if p.Schedule == nil && p.Partitioned == nil {
		return errs.E(errs.Invalid, op, "pipeline %s has no @schedule", p.Name).WithHint(`add @schedule("0 6 * * *") above Scenario:`)
	}
	for _, name := range p.ParamsOfSchedule() {
		if _, ok := params[name]; ok {
			return errs.E(errs.Invalid, op, "the schedule sets this parameter for each run").WithField("--param " + name).
				WithHint("omit it; to run the pipeline for a specific time, pass it to `runink run`")
		}
		for _, b := range p.Blocks {
			if b.Kind == plan.KindSource && b.Connector == nil && inputs[b.Name] == "" && strings.Contains(b.URI, "${"+name+"}") {
				return errs.E(errs.Invalid, op, "source %s reads a different file for each run, but this command uploads files only once", b.Name).
					At(clibase.FormatPosition(b.Pos)).WithHint("read from an external system instead, such as s3://")
			}
		}
	}
	if p.HasScheduledParam() {
		params[plan.Scheduled] = time.Now().UTC().Format(time.RFC3339)
	}
	if p.Partitioned != nil {
		params[plan.ParamPartition] = p.Partitioned.Since
	}
	return nil
}

func newScheduleListCmd() *cobra.Command {
	req := &v1.ListSchedulesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List schedules with their next and last run times", Args: cobra.NoArgs,
		Example: "  runink schedule list",
		RunE: replyPrinter(v1.NewScheduleServiceClient, v1.ScheduleServiceClient.List, req,
			func(w io.Writer, resp *v1.ListSchedulesResponse) {
				row(w, "SCHEDULE", "HERD", "TIMES", "ZONE", "PARTITIONS", "STATE", "NEXT", "LAST", "LAST RUN", "REASON")
				for _, s := range resp.Schedules {
					row(w, s.Name, s.Herd, scheduleTimes(s), scheduleZone(s), schedulePartitions(s), s.State, formatTime(s.Next), formatTime(s.Last), strings.TrimSpace(s.LastRun+" "+s.LastState), scheduleReason(s))
				}
			}),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func scheduleTimes(s *v1.Schedule) string {
	if len(s.On) == 0 {
		return cmp.Or(s.Times, "manual")
	}
	return strings.TrimSpace(s.Times + " on=" + strings.Join(s.On, ","))
}

func scheduleZone(s *v1.Schedule) string {
	if s.Times == "" {
		return cmp.Or(s.PartitionZone, "UTC")
	}
	return cmp.Or(s.Zone, "UTC")
}

// schedulePartitions describes the partitions that have succeeded. The schedule's reason counts the others.
func schedulePartitions(s *v1.Schedule) string {
	switch {
	case s.PartitionBy == "":
		return ""
	case s.PartitionsSucceeded == 0:
		return plural(0, s.PartitionBy)
	}
	return plural(int(s.PartitionsSucceeded), s.PartitionBy) + ", up to " + s.LatestPartition
}

func scheduleReason(s *v1.Schedule) string {
	if s.Waiting != nil {
		return fmt.Sprintf("the run due at %s is waiting for %s to finish", formatTime(s.Waiting), s.LastRun)
	}
	return s.Reason
}
