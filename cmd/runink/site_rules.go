package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/notation"
)

func wholeSeconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

func secondsText(seconds int64) string {
	if seconds == 0 {
		return "none"
	}
	return (time.Duration(seconds) * time.Second).String()
}

// classFlags adds the flags of a JobClass, and returns a function that reads them.
func classFlags(f *pflag.FlagSet) func() *v1.JobClass {
	c := &v1.JobClass{}
	var grace time.Duration
	f.Int64Var(&c.Priority, "priority", 0, "priority factor for jobs, relative to the highest priority among all partitions or all QOS")
	f.Int64Var(&c.Tier, "tier", 0, "priority tier; jobs in a higher tier start first and can preempt (partition and QOS tiers are added)")
	f.StringVar(&c.Preempt, "preempt", "", "action when a higher tier preempts a job: requeue or cancel")
	durationVar(f, &grace, "grace", "grace period between SIGTERM and killing a preempted job")
	return func() *v1.JobClass {
		c.GraceSeconds = wholeSeconds(grace)
		return c
	}
}

func classText(c *v1.JobClass) string {
	text := fmt.Sprintf("priority %d, tier %d", c.GetPriority(), c.GetTier())
	if c.GetPreempt() != "" {
		text += ", preempt " + c.Preempt
	}
	if c.GetGraceSeconds() > 0 {
		text += ", grace " + secondsText(c.GraceSeconds)
	}
	return text
}

// parseResources parses resource amounts such as cpu=8,memory=16Gi,gpu=2.
func parseResources(flag string, amounts map[string]string) (r *v1.Resources, err error) {
	r = &v1.Resources{Named: map[string]int64{}}
	for name, text := range amounts {
		switch name {
		case "cpu":
			var cpus float64
			cpus, err = strconv.ParseFloat(text, 64)
			r.MilliCpu = int64(math.Round(min(cpus, 1e12) * 1000))
		case "memory":
			r.Memory, err = parseSize(flag, text)
		case "disk":
			r.Disk, err = parseSize(flag, text)
		default:
			r.Named[name], err = strconv.ParseInt(text, 10, 64)
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, "parse "+flag, "invalid amount %q for %s", text, name).WithHint("for example: %s cpu=8,memory=16Gi,gpu=2", flag)
		}
	}
	return r, nil
}

func resourcesText(r *v1.Resources) string {
	var parts []string
	for name, amount := range scheduler.ResourcesOf(r).All() {
		if amount != 0 {
			parts = append(parts, name+"="+scheduler.FormatAmount(name, amount))
		}
	}
	return cmp.Or(strings.Join(parts, ","), "none")
}

func newJobAccountCmd() *cobra.Command {
	a := &v1.JobAccount{}
	var borrow map[string]string
	c, put := siteKind{
		name: "job-account", kind: "account", short: "Manage a herd's fair share, QOS and borrowing for batch jobs", sample: "analytics", flags: "--shares 40 --qos normal,urgent",
		build: func(name string) (_ *v1.Site, err error) {
			a.Name = name
			a.Borrow, err = parseResources("--borrow", borrow)
			return &v1.Site{Accounts: []*v1.JobAccount{a}}, err
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Accounts: s.Accounts} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "HERD", "SHARES", "QOS", "BORROWS", "NAMES")
			for _, a := range s.Accounts {
				row(w, a.Name, max(1, a.Shares), cmp.Or(strings.Join(a.Qos, ","), "none"), resourcesText(a.Borrow), settingsText(a.Names))
			}
		},
	}.commands()
	f := put.Flags()
	f.Int64Var(&a.Shares, "shares", 1, "herd's fair-share weight")
	f.StringSliceVar(&a.Qos, "qos", nil, "QOS that the herd's jobs can use; the first is the default")
	f.StringToStringVar(&borrow, "borrow", nil, "idle resource `AMOUNTS` that jobs can borrow beyond the herd's quota, such as cpu=64,gpu=4")
	addAccountNameFlags(f, a)
	return c
}

func newQOSCmd() *cobra.Command {
	q := &v1.QOS{}
	var maxTime time.Duration
	var perUser, total map[string]string
	var class func() *v1.JobClass
	c, put := siteKind{
		name: "qos", plural: "QOS", short: "Manage quality of service (QOS) classes for batch jobs", sample: "urgent", flags: "--tier 1 --max-time 2h --max-per-user gpu=2",
		build: func(name string) (_ *v1.Site, err error) {
			q.Name, q.Class, q.MaxTimeSeconds = name, class(), wholeSeconds(maxTime)
			if q.MaxPerUser, err = parseResources("--max-per-user", perUser); err == nil {
				q.MaxTotal, err = parseResources("--max-total", total)
			}
			return &v1.Site{Qos: []*v1.QOS{q}}, err
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Qos: s.Qos} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "RANK", "MAX TIME", "MAX JOBS PER USER", "MAX PER USER", "MAX TOTAL")
			for _, q := range s.Qos {
				jobs := "none"
				if q.MaxJobsPerUser > 0 {
					jobs = fmt.Sprint(q.MaxJobsPerUser)
				}
				row(w, q.Name, classText(q.Class), secondsText(q.MaxTimeSeconds), jobs, resourcesText(q.MaxPerUser), resourcesText(q.MaxTotal))
			}
		},
	}.commands()
	f := put.Flags()
	class = classFlags(f)
	durationVar(f, &maxTime, "max-time", "maximum time limit (0 for no limit)")
	f.Int64Var(&q.MaxJobsPerUser, "max-jobs-per-user", 0, "maximum number of running jobs per user (0 for no limit)")
	f.StringToStringVar(&perUser, "max-per-user", nil, "maximum resource `AMOUNTS` for one user's running jobs, such as cpu=64,gpu=4")
	f.StringToStringVar(&total, "max-total", nil, "maximum resource `AMOUNTS` for all running jobs in the QOS")
	addQOSRuleFlags(f, q)
	return c
}

func newLicenceCmd() *cobra.Command {
	l := &v1.Licence{}
	c, put := siteKind{
		name: "licence", short: "Manage software licences shared by batch jobs", sample: "matlab", flags: "--count 10", required: []string{"count"},
		build: func(name string) (*v1.Site, error) {
			l.Name = name
			return &v1.Site{Licences: []*v1.Licence{l}}, nil
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Licences: s.Licences} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "COUNT")
			for _, l := range s.Licences {
				row(w, l.Name, l.Count)
			}
		},
	}.commands()
	put.Flags().Int64Var(&l.Count, "count", 0, "number of licences")
	return c
}

func newReservationCmd() *cobra.Command {
	r := &v1.Reservation{}
	var nodes, start string
	var length time.Duration
	c, put := siteKind{
		name: "reservation", short: "Reserve nodes for specific users or for maintenance", sample: "firmware",
		flags: "--nodes 'n[4-7]' --start 2030-01-15T08:00:00Z --duration 4h --maintenance", required: []string{"nodes", "duration"},
		adjust: keepStartOrDuration,
		build: func(name string) (_ *v1.Site, err error) {
			begin := time.Now()
			if start != "now" {
				if begin, err = time.Parse(time.RFC3339, start); err != nil {
					return nil, errs.E(errs.Invalid, "parse --start", "invalid timestamp %q", start).WithHint("use now, or a timestamp with a time zone, such as 2030-01-15T08:00:00+01:00")
				}
			}
			r.Name, r.Start, r.End = name, begin.Unix(), begin.Unix()+wholeSeconds(length)
			r.Nodes, err = notation.ExpandHosts(nodes)
			return &v1.Site{Reservations: []*v1.Reservation{r}}, err
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Reservations: s.Reservations} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "NODES", "START", "END", "FOR")
			for _, r := range s.Reservations {
				holders := slices.Concat(r.Users, r.Herds)
				if r.Maintenance {
					holders = append(holders, "maintenance")
				}
				row(w, r.Name, notation.CompressHosts(r.Nodes), time.Unix(r.Start, 0).Format(time.RFC3339), time.Unix(r.End, 0).Format(time.RFC3339), strings.Join(holders, ","))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&nodes, "nodes", "", "`NODES` to reserve, such as n4,n[6-9]")
	f.StringVar(&start, "start", "now", "start `TIME`")
	durationVar(f, &length, "duration", "length of the reservation")
	setsField(f, "duration", "end")
	f.StringSliceVar(&r.Users, "users", nil, "users who can use the reservation with sbatch --reservation")
	f.StringSliceVar(&r.Herds, "herds", nil, "herds whose users can use the reservation")
	f.BoolVar(&r.Maintenance, "maintenance", false, "make this a maintenance window, which moves pipelines off the nodes when it starts")
	return c
}

// weightFlags adds the flags for PriorityWeights. The returned function copies the flags that were set into its
// argument.
func weightFlags(f *pflag.FlagSet) func(*v1.PriorityWeights) (changed bool) {
	var setters []func(*v1.PriorityWeights) bool
	weight := func(name, description string, field func(*v1.PriorityWeights) *uint32) {
		value := f.Uint32(name, 0, "weight of "+description)
		setters = append(setters, func(w *v1.PriorityWeights) bool {
			if f.Changed(name) {
				*field(w) = *value
			}
			return f.Changed(name)
		})
	}
	period := func(name, usage string, field func(*v1.PriorityWeights) *int64) {
		value := new(time.Duration)
		durationVar(f, value, name, usage)
		setters = append(setters, func(w *v1.PriorityWeights) bool {
			if f.Changed(name) {
				*field(w) = wholeSeconds(*value)
			}
			return f.Changed(name)
		})
	}
	weight("age", "the job's time in the queue", func(w *v1.PriorityWeights) *uint32 { return &w.Age })
	weight("fair-share", "the user's fair-share rank, based on shares and past usage", func(w *v1.PriorityWeights) *uint32 { return &w.FairShare })
	weight("size", "the job's fraction of the cluster's CPUs", func(w *v1.PriorityWeights) *uint32 { return &w.Size })
	weight("partition", "the partition's priority", func(w *v1.PriorityWeights) *uint32 { return &w.Partition })
	weight("qos", "the QOS priority", func(w *v1.PriorityWeights) *uint32 { return &w.Qos })
	period("max-age", "queue time at which the age factor reaches its maximum", func(w *v1.PriorityWeights) *int64 { return &w.MaxAgeSeconds })
	period("half-life", "half-life of past usage", func(w *v1.PriorityWeights) *int64 { return &w.HalfLifeSeconds })
	return func(w *v1.PriorityWeights) (changed bool) {
		for _, set := range setters {
			changed = set(w) || changed
		}
		return changed
	}
}

func newPriorityCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "priority", Short: "Show or set the priority weights for batch jobs", Args: cobra.NoArgs,
		Long:    "Show the weights of the factors in a job's priority. Flags change individual weights and leave the others\nunchanged.",
		Example: "  runink priority --fair-share 100000 --half-life 336h",
	}
	applyWeightFlags := weightFlags(c.Flags())
	c.RunE = withAPI(func(c *clusterCmd) error {
		for _, name := range []string{"max-age", "half-life"} { // A configuration would take 0 as the default.
			if f := c.Flag(name); f.Changed && f.Value.String() == "0" {
				return errs.E(errs.Invalid, "parse --"+name, "the period must be greater than 0").WithHint("for example: --%s 168h", name)
			}
		}
		s, err := editSiteSettings(c.Context(), c.Client, "site.priority", func(s *v1.Site) *v1.Site {
			if !applyWeightFlags(s.Priority) {
				return nil
			}
			return &v1.Site{Priority: s.Priority}
		})
		if err != nil {
			return err
		}
		p := s.Priority
		return emit(c, p, func(w io.Writer) {
			row(w, "AGE", "FAIR SHARE", "SIZE", "PARTITION", "QOS", "MAX AGE", "HALF-LIFE")
			row(w, p.Age, p.FairShare, p.Size, p.Partition, p.Qos, secondsText(p.MaxAgeSeconds), secondsText(p.HalfLifeSeconds))
		})
	})
	addClientFlags(c)
	return withOutputFlag(c)
}
