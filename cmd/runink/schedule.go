package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

func newScheduleCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "schedule", Short: "Run pipelines by calendar",
		Long: `A pipeline with @schedule runs by calendar once it was added to a cluster. Its runs are in
"runink ps", in the name of whoever added it.`,
		Example: "  runink schedule add report.dsl",
	}
	addClientFlags(c)
	c.AddCommand(newScheduleAddCmd(), newScheduleListCmd(), newSchedulePauseCmd(), newScheduleResumeCmd(), newScheduleRemoveCmd())
	return c
}

func newSchedulePauseCmd() *cobra.Command {
	c := onSchedule("pause", "Start no runs of a pipeline until it is resumed", func(c *cobra.Command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		s, err := cl.Pause(c.Context(), &v1.PauseScheduleRequest{Herd: s.Herd, Name: s.Name})
		if err != nil {
			return err
		}
		return emit(c, s, func(w io.Writer) { fmt.Fprintf(w, "schedule %s of herd %s is paused\n", s.Name, s.Herd) })
	})
	addOutputFlag(c)
	return c
}

func newScheduleResumeCmd() *cobra.Command {
	c := onSchedule("resume", "Go on with the next time of a pipeline that was paused or has stopped", func(c *cobra.Command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		s, err := cl.Resume(c.Context(), &v1.ResumeScheduleRequest{Herd: s.Herd, Name: s.Name})
		if err != nil {
			return err
		}
		return emit(c, s, func(w io.Writer) {
			fmt.Fprintf(w, "schedule %s of herd %s goes on at %s\n", s.Name, s.Herd, when(s.Next))
		})
	})
	addOutputFlag(c)
	return c
}

func newScheduleRemoveCmd() *cobra.Command {
	return onSchedule("remove", "Run a pipeline by calendar no more; its runs stay", func(c *cobra.Command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		_, err := cl.Delete(c.Context(), &v1.DeleteScheduleRequest{Herd: s.Herd, Name: s.Name})
		return err
	})
}

// onSchedule is a command that does something to one schedule.
func onSchedule(verb, short string, do func(*cobra.Command, v1.ScheduleServiceClient, *v1.Schedule) error) *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: verb + " SCHEDULE", Short: short, Args: exactArgs(1, "one SCHEDULE"),
		Example: "  runink schedule " + verb + " report",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			cl := v1.NewScheduleServiceClient(api)
			s, err := findSchedule(c, cl, herd, args[0])
			if err != nil {
				return err
			}
			return do(c, cl, s)
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "whose schedule, where several herds have one of this name")
	return c
}

// findSchedule finds a schedule by its name alone where that is enough.
func findSchedule(c *cobra.Command, cl v1.ScheduleServiceClient, herd, name string) (*v1.Schedule, error) {
	resp, err := cl.List(c.Context(), &v1.ListSchedulesRequest{Herd: herd})
	if err != nil {
		return nil, err
	}
	var found []*v1.Schedule
	var herds []string
	for _, s := range resp.Schedules {
		if s.Name == name {
			found, herds = append(found, s), append(herds, s.Herd)
		}
	}
	switch len(found) {
	case 0:
		return nil, errs.E(errs.NotFound, c.CommandPath(), "there is no schedule %q", name).WithField("SCHEDULE").WithHint("`runink schedule list` shows them")
	case 1:
		return found[0], nil
	}
	return nil, errs.E(errs.Invalid, c.CommandPath(), "the herds %s each have a schedule %q", strings.Join(herds, ", "), name).
		WithField("--herd").WithHint("add --herd %s", herds[0])
}

func newScheduleAddCmd() *cobra.Command {
	var f runFlags
	var account string
	c := &cobra.Command{
		Use:   "add FILE.dsl|FILE.bundle",
		Short: "Run a pipeline by calendar, as its @schedule says",
		Long: `Add builds a pipeline, uploads it with its inputs, and has the cluster run it at the times of its
@schedule. A pipeline of the same name in the herd is replaced.

Each run reads files as they are now: add the pipeline again when they change, or have it read
from another system, such as S3 or PostgreSQL.`,
		Example: "  runink schedule add report.dsl\n  runink schedule add report.dsl --param min_price=2 --herd analytics",
		Args:    exactArgs(1, "one FILE.dsl or FILE.bundle"),
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req, err := prepare(c, api, args[0], f, byCalendar)
			if err != nil {
				return err
			}
			delete(req.Params, plan.Scheduled)
			s, err := v1.NewScheduleServiceClient(api).Put(c.Context(), &v1.PutScheduleRequest{
				RequestId: req.RequestId, Herd: req.Herd, BundleDigest: req.BundleDigest, Params: req.Params, Inputs: req.Inputs, Account: account, Terms: req.Terms,
			})
			if err != nil {
				return err
			}
			for _, w := range s.GetWarnings() {
				fmt.Fprintf(c.ErrOrStderr(), "warning: %s\n", harmless(nil, []byte(w), ""))
			}
			return emit(c, s, func(w io.Writer) {
				fmt.Fprintf(w, "%s runs at %s (%s), next at %s\n", s.Name, s.Times, cmp.Or(s.Zone, "UTC"), when(s.Next))
			})
		}),
	}
	addOutputFlag(c)
	fl := c.Flags()
	fl.StringVar(&f.herd, "herd", "", "herd to run in (default: the pipeline's @herd)")
	f.queue.add(c)
	fl.DurationVar(&f.queue.limit, "time", 0, "time limit of each slice, such as 10m (default: the QOS's)")
	fl.StringVar(&account, "account", "", "service account that the runs act as (default: you)")
	fl.StringArrayVarP(&f.params, "param", "p", nil, "NAME=VALUE of a parameter; may be repeated")
	fl.StringArrayVarP(&f.inputs, "input", "i", nil, "SOURCE=FILE, the file a source reads; may be repeated")
	addArchFlag(c, &f.archs)
	fl.StringVar(&f.scenario, "scenario", "", "which scenario of the file to add, where it has several")
	return c
}

// byCalendar refuses what the runs of a schedule cannot have, and gives the time of a run some value to check the
// plan with.
func byCalendar(p *plan.Plan, params, inputs map[string]string) error {
	const op = "schedule add"
	if p.Schedule == nil {
		return errs.E(errs.Invalid, op, "pipeline %s has no @schedule", p.Name).WithHint(`write @schedule("0 6 * * *") above Scenario:`)
	}
	if !p.TakesTime() {
		return nil
	}
	if _, ok := params[plan.Scheduled]; ok {
		return errs.E(errs.Invalid, op, "the schedule gives each run its own time").WithField("--param " + plan.Scheduled).
			WithHint("leave it out; `runink run` takes it, for a run of another time")
	}
	for _, b := range p.Blocks {
		if b.Kind == plan.KindSource && b.Outside == nil && inputs[b.Name] == "" && strings.Contains(b.URI, "${"+plan.Scheduled+"}") {
			return errs.E(errs.Invalid, op, "source %s reads another file at each time, and files are uploaded once, by this command", b.Name).
				At(placeOf(b.Pos)).WithHint("have it read from another system, such as s3://")
		}
	}
	params[plan.Scheduled] = time.Now().UTC().Format(time.RFC3339)
	return nil
}

func newScheduleListCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "list", Short: "List schedules with their next and last times", Args: cobra.NoArgs,
		Example: "  runink schedule list",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewScheduleServiceClient(api).List(c.Context(), &v1.ListSchedulesRequest{Herd: herd})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "SCHEDULE", "HERD", "TIMES", "ZONE", "STATE", "NEXT", "LAST", "LAST RUN", "REASON")
				for _, s := range resp.Schedules {
					row(w, s.Name, s.Herd, s.Times, cmp.Or(s.Zone, "UTC"), s.State, when(s.Next), when(s.Last), strings.TrimSpace(s.LastRun+" "+s.LastState), scheduleReason(s))
				}
			})
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "of this herd only")
	addOutputFlag(c)
	return c
}

func scheduleReason(s *v1.Schedule) string {
	if s.Waiting != nil {
		return fmt.Sprintf("the run of %s waits for the end of %s", when(s.Waiting), s.LastRun)
	}
	return s.Reason
}
