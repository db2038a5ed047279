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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job/notation"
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
	f.Int64Var(&c.Priority, "priority", 0, "its part in the priority of jobs, in proportion to the highest of its kind")
	f.Int64Var(&c.Tier, "tier", 0, "jobs of a higher tier start first and may preempt; the tiers of a job's partition and QOS add up")
	f.StringVar(&c.Preempt, "preempt", "", "what a higher tier may do to its jobs: requeue or cancel")
	f.DurationVar(&grace, "grace", 0, "the time between SIGTERM and the end of a job that is preempted")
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

// parseResources reads amounts such as cpu=8,memory=16Gi,gpu=2.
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
			return nil, errs.E(errs.Invalid, "read "+flag, "%q is not an amount of %s", text, name).WithHint("for example: %s cpu=8,memory=16Gi,gpu=2", flag)
		}
	}
	return r, nil
}

func resourcesText(r *v1.Resources) string {
	var parts []string
	for name, amount := range scheduler.ResourcesOf(r).All() {
		if amount != 0 {
			parts = append(parts, name+"="+scheduler.Amount(name, amount))
		}
	}
	return cmp.Or(strings.Join(parts, ","), "none")
}

func newJobAccountCmd() *cobra.Command {
	a := &v1.JobAccount{}
	var borrow map[string]string
	c, put := siteKind{
		name: "job-account", kind: "account", short: "Set the shares, the QOS and the borrowing of a herd's jobs", sample: "analytics", flags: "--shares 40 --qos normal,urgent",
		build: func(name string) (_ *v1.Site, err error) {
			a.Name = name
			a.Borrow, err = parseResources("--borrow", borrow)
			return &v1.Site{Accounts: []*v1.JobAccount{a}}, err
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Accounts: s.Accounts} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "HERD", "SHARES", "QOS", "BORROWS")
			for _, a := range s.Accounts {
				row(w, a.Name, fmt.Sprint(max(1, a.Shares)), cmp.Or(strings.Join(a.Qos, ","), "none"), resourcesText(a.Borrow))
			}
		},
	}.commands()
	f := put.Flags()
	f.Int64Var(&a.Shares, "shares", 1, "the herd's part in fair share")
	f.StringSliceVar(&a.Qos, "qos", nil, "the QOS that its jobs may name; the first is the default")
	f.StringToStringVar(&borrow, "borrow", nil, "`AMOUNTS` that its jobs may use beyond the herd's quota while others do not need them, such as cpu=64,gpu=4")
	return c
}

func newQOSCmd() *cobra.Command {
	q := &v1.QOS{}
	var maxTime time.Duration
	var perUser, total map[string]string
	var class func() *v1.JobClass
	c, put := siteKind{
		name: "qos", plural: "QOS", short: "Define classes of batch jobs with their own rank and limits", sample: "urgent", flags: "--tier 1 --max-time 2h --max-per-user gpu=2",
		build: func(name string) (_ *v1.Site, err error) {
			q.Name, q.Class, q.MaxTimeSeconds = name, class(), wholeSeconds(maxTime)
			if q.MaxPerUser, err = parseResources("--max-per-user", perUser); err == nil {
				q.MaxTotal, err = parseResources("--max-total", total)
			}
			return &v1.Site{Qos: []*v1.QOS{q}}, err
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Qos: s.Qos} },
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
	f.DurationVar(&maxTime, "max-time", 0, "the longest time limit; 0: none")
	f.Int64Var(&q.MaxJobsPerUser, "max-jobs-per-user", 0, "how many jobs of one user run at once; 0: no limit")
	f.StringToStringVar(&perUser, "max-per-user", nil, "`AMOUNTS` for the running jobs of one user, such as cpu=64,gpu=4")
	f.StringToStringVar(&total, "max-total", nil, "`AMOUNTS` for all its running jobs")
	return c
}

func newLicenceCmd() *cobra.Command {
	l := &v1.Licence{}
	c, put := siteKind{
		name: "licence", short: "Count licences that batch jobs share", sample: "matlab", flags: "--count 10", required: []string{"count"},
		build: func(name string) (*v1.Site, error) {
			l.Name = name
			return &v1.Site{Licences: []*v1.Licence{l}}, nil
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Licences: s.Licences} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "COUNT")
			for _, l := range s.Licences {
				row(w, l.Name, fmt.Sprint(l.Count))
			}
		},
	}.commands()
	put.Flags().Int64Var(&l.Count, "count", 0, "how many there are")
	return c
}

func newReservationCmd() *cobra.Command {
	r := &v1.Reservation{}
	var nodes, start string
	var length time.Duration
	c, put := siteKind{
		name: "reservation", short: "Keep nodes for some users, or for maintenance", sample: "firmware",
		flags: "--nodes 'n[4-7]' --start 2030-01-15T08:00:00Z --duration 4h --maintenance", required: []string{"nodes", "duration"},
		build: func(name string) (_ *v1.Site, err error) {
			begin := time.Now()
			if start != "now" {
				if begin, err = time.Parse(time.RFC3339, start); err != nil {
					return nil, errs.E(errs.Invalid, "read --start", "%q is not a time", start).WithHint("write now, or a time with its zone, such as 2030-01-15T08:00:00+01:00")
				}
			}
			r.Name, r.Start, r.End = name, begin.Unix(), begin.Unix()+wholeSeconds(length)
			r.Nodes, err = notation.ExpandHosts(nodes)
			return &v1.Site{Reservations: []*v1.Reservation{r}}, err
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Reservations: s.Reservations} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "NODES", "START", "END", "FOR")
			for _, r := range s.Reservations {
				who := slices.Concat(r.Users, r.Herds)
				if r.Maintenance {
					who = append(who, "maintenance")
				}
				row(w, r.Name, notation.CompressHosts(r.Nodes), time.Unix(r.Start, 0).Format(time.RFC3339), time.Unix(r.End, 0).Format(time.RFC3339), strings.Join(who, ","))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&nodes, "nodes", "", "the `NODES`, such as n4,n[6-9]")
	f.StringVar(&start, "start", "now", "the `TIME` at which it begins")
	f.DurationVar(&length, "duration", 0, "how long it lasts")
	f.StringSliceVar(&r.Users, "users", nil, "who may use it with sbatch --reservation")
	f.StringSliceVar(&r.Herds, "herds", nil, "the herds whose users may use it")
	f.BoolVar(&r.Maintenance, "maintenance", false, "it is a maintenance window: pipelines are moved off its nodes when it begins")
	return c
}

// weightFlags adds the flags of PriorityWeights. The function that it returns copies those that were given.
func weightFlags(f *pflag.FlagSet) func(*v1.PriorityWeights) (changed bool) {
	var setters []func(*v1.PriorityWeights) bool
	weight := func(name, of string, field func(*v1.PriorityWeights) *uint32) {
		value := f.Uint32(name, 0, "the weight of "+of)
		setters = append(setters, func(w *v1.PriorityWeights) bool {
			if f.Changed(name) {
				*field(w) = *value
			}
			return f.Changed(name)
		})
	}
	period := func(name, usage string, field func(*v1.PriorityWeights) *int64) {
		value := f.Duration(name, 0, usage)
		setters = append(setters, func(w *v1.PriorityWeights) bool {
			if f.Changed(name) {
				*field(w) = wholeSeconds(*value)
			}
			return f.Changed(name)
		})
	}
	weight("age", "the time that a job has waited", func(w *v1.PriorityWeights) *uint32 { return &w.Age })
	weight("fair-share", "its user's rank by shares and past use", func(w *v1.PriorityWeights) *uint32 { return &w.FairShare })
	weight("size", "its part of the cluster's CPUs", func(w *v1.PriorityWeights) *uint32 { return &w.Size })
	weight("partition", "its partition's priority", func(w *v1.PriorityWeights) *uint32 { return &w.Partition })
	weight("qos", "its QOS's priority", func(w *v1.PriorityWeights) *uint32 { return &w.Qos })
	period("max-age", "the waiting time after which age counts in full", func(w *v1.PriorityWeights) *int64 { return &w.MaxAgeSeconds })
	period("half-life", "the time after which past use counts half", func(w *v1.PriorityWeights) *int64 { return &w.HalfLifeSeconds })
	return func(w *v1.PriorityWeights) (changed bool) {
		for _, set := range setters {
			changed = set(w) || changed
		}
		return changed
	}
}

func newPriorityCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "priority", Short: "Show or change the weights in the priority of batch jobs", Args: cobra.NoArgs,
		Long:    "Show the weights of the parts of a job's priority. Flags change them; what is not given stays.",
		Example: "  runink priority --fair-share 100000 --half-life 336h",
	}
	change := weightFlags(c.Flags())
	c.RunE = withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
		sites := v1.NewSiteServiceClient(api)
		s, err := sites.Get(c.Context(), &v1.GetSiteRequest{})
		if err == nil && change(s.Priority) {
			_, err = sites.Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{Priority: s.Priority}})
		}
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
	addOutputFlag(c)
	return c
}
