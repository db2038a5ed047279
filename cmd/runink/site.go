package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// siteKind is a kind of record of SiteService, with the commands put, list and delete.
type siteKind struct {
	name, short   string
	kind, plural  string // in the API, and in help; both optional
	sample, flags string // of the examples
	required      []string
	build         func(name string) (*v1.Site, error)
	only          func(*v1.Site) *v1.Site
	table         func(io.Writer, *v1.Site)
}

// commands returns the kind's command, and its put for the caller to add flags to.
func (k siteKind) commands() (all, put *cobra.Command) {
	arg, example := strings.ToUpper(k.name), "  runink "+k.name
	put = &cobra.Command{
		Use: "put " + arg, Short: "Add or replace a " + k.name, Args: exactArgs(1, arg), Example: example + " put " + k.sample + " " + k.flags,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			for _, flag := range k.required {
				if !c.Flags().Changed(flag) {
					return errs.E(errs.Invalid, c.CommandPath(), "--%s is missing", flag).WithHint("for example: %s", strings.TrimSpace(c.Example))
				}
			}
			s, err := k.build(args[0])
			if err != nil {
				return err
			}
			if _, err := v1.NewSiteServiceClient(api).Put(c.Context(), &v1.PutSiteRequest{Site: s}); err != nil {
				return err
			}
			return emit(c, s, func(w io.Writer) { k.table(w, s) })
		}),
	}
	list := &cobra.Command{
		Use: "list", Short: "List the " + cmp.Or(k.plural, k.name+"s"), Args: cobra.NoArgs, Example: example + " list",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			s, err := v1.NewSiteServiceClient(api).Get(c.Context(), &v1.GetSiteRequest{})
			if err != nil {
				return err
			}
			return emit(c, k.only(s), func(w io.Writer) { k.table(w, s) })
		}),
	}
	remove := &cobra.Command{
		Use: "delete " + arg, Short: "Remove a " + k.name + "; running jobs continue", Args: exactArgs(1, arg), Example: example + " delete " + k.sample,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewSiteServiceClient(api).Delete(c.Context(), &v1.DeleteFromSiteRequest{Kind: cmp.Or(k.kind, k.name), Name: args[0]})
			return err
		}),
	}
	addOutputFlag(put)
	addOutputFlag(list)
	all = &cobra.Command{Use: k.name, Short: k.short, Example: put.Example}
	addClientFlags(all)
	all.AddCommand(put, list, remove)
	return all, put
}

func newUserCmd() *cobra.Command {
	u := &v1.User{}
	var groups []int32
	var running map[string]string
	limits := &v1.UserLimits{}
	c, put := siteKind{
		name: "user", short: "Say which Unix users may submit batch jobs", sample: "ada", flags: "--uid 2001 --gid 2000 --herds analytics",
		required: []string{"uid", "gid", "herds"},
		build: func(name string) (*v1.Site, error) {
			u.Name, u.Home = name, cmp.Or(u.Home, "/home/"+name)
			var err error
			if limits.Running, err = parseResources("--max-running", running); len(running) > 0 || limits.Jobs != 0 || limits.Submitted != 0 {
				u.Limits = limits
			}
			for _, g := range groups {
				u.Groups = append(u.Groups, uint32(g)) // the server refuses what a negative id becomes
			}
			return &v1.Site{Users: []*v1.User{u}}, err
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Users: s.Users} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "UID", "GID", "GROUPS", "HOME", "LOGINS", "HERDS", "LIMITS")
			for _, u := range s.Users {
				row(w, u.Name, fmt.Sprint(u.Uid), fmt.Sprint(u.Gid), strings.Trim(fmt.Sprint(u.Groups), "[]"), u.Home, strings.Join(u.Logins, ","), strings.Join(u.Herds, ","),
					userLimitsText(u.Limits))
			}
		},
	}.commands()
	f := put.Flags()
	f.Uint32Var(&u.Uid, "uid", 0, "the user's id, which is the same on all hosts")
	f.Uint32Var(&u.Gid, "gid", 0, "the id of the primary group")
	f.Int32SliceVar(&groups, "groups", nil, "`IDS` of supplementary groups")
	f.StringVar(&u.Home, "home", "", "the home folder (default: /home/USER)")
	f.Int64Var(&u.Shares, "shares", 1, "the user's part in fair share, among the users of each herd")
	f.StringSliceVar(&u.Logins, "logins", nil, "`IDENTITIES` that may run programs as the user from any machine, such as user:ada@example.org")
	f.StringSliceVar(&u.Herds, "herds", nil, "the herds that the user's jobs may run in, as with sbatch --account; the first is the default")
	f.Int64Var(&limits.Jobs, "max-jobs", 0, "the most jobs of the user that run at once; 0: no limit")
	f.StringToStringVar(&running, "max-running", nil, "`AMOUNTS` that the user's running jobs may have together, such as cpu=64,gpu=4")
	f.Int64Var(&limits.Submitted, "max-submitted", 0, "the most jobs and arrays of the user that wait or run; 0: no limit")
	c.AddCommand(newUserSyncCmd())
	return c
}

func userLimitsText(l *v1.UserLimits) string {
	text := strings.TrimSuffix(resourcesText(l.GetRunning()), "none")
	if l.GetJobs() > 0 {
		text += fmt.Sprint(",jobs=", l.Jobs)
	}
	if l.GetSubmitted() > 0 {
		text += fmt.Sprint(",submitted=", l.Submitted)
	}
	return cmp.Or(strings.TrimPrefix(text, ","), "none")
}

// notEnforcedIn lists what the jobs of a partition may do beyond the usual.
func notEnforcedIn(p *v1.Partition) string {
	text := map[string]string{job.OpenNetwork: "egress", job.NodeNetwork: "egress,ports"}[p.Network]
	if p.Rdma {
		text += ",rdma"
	}
	if p.UserNamespaces {
		text += ",namespaces"
	}
	return cmp.Or(strings.TrimPrefix(text, ","), "-")
}

func newMountCmd() *cobra.Command {
	m := &v1.Mount{}
	c, put := siteKind{
		name: "mount", short: "Share folders of the hosts or of NFS servers with batch jobs", sample: "home", flags: "--at /home", required: []string{"at"},
		build: func(name string) (*v1.Site, error) {
			m.Name = name
			return &v1.Site{Mounts: []*v1.Mount{m}}, nil
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Mounts: s.Mounts} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "AT", "FROM", "READ-ONLY", "HERDS")
			for _, m := range s.Mounts {
				row(w, m.Name, m.Path, cmp.Or(m.Nfs, "host"), fmt.Sprint(m.ReadOnly), cmp.Or(strings.Join(m.Herds, ","), "*"))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&m.Path, "at", "", "the `FOLDER`; without --nfs, every host of a partition must have it")
	f.StringVar(&m.Nfs, "nfs", "", "nodes mount this `HOST:/PATH` of an NFS 4 server for their jobs")
	f.StringVar(&m.NfsOptions, "nfs-options", "", "`OPTIONS` of nfs(5), such as port=2050,nconnect=4")
	f.BoolVar(&m.ReadOnly, "read-only", false, "jobs cannot write there")
	f.StringSliceVar(&m.Herds, "herds", nil, "only the jobs of these herds see it")
	return c
}

func newPartitionCmd() *cobra.Command {
	p := &v1.Partition{}
	var maxTime, defaultTime, sleepAfter time.Duration
	var class func() *v1.JobClass
	var memory string
	var share float64
	c, put := siteKind{
		name: "partition", short: "Say which nodes run batch jobs, and with which limits", sample: "batch", flags: "--nodes-with pool=batch --default",
		required: []string{"nodes-with"},
		build: func(name string) (_ *v1.Site, err error) {
			p.Name, p.MaxTimeSeconds, p.MilliCpu = name, wholeSeconds(maxTime), int64(math.Round(share*1000))
			p.DefaultTimeSeconds, p.SleepAfterSeconds, p.Class = wholeSeconds(defaultTime), wholeSeconds(sleepAfter), class()
			p.MemoryPerCpu, err = parseSize("--memory-per-cpu", memory)
			return &v1.Site{Partitions: []*v1.Partition{p}}, err
		},
		only: func(s *v1.Site) *v1.Site { return &v1.Site{Partitions: s.Partitions} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "NODES WITH", "DEFAULT", "MAX TIME", "MEMORY PER CPU", "CPU SHARE", "RANK", "HERDS", "DOWN", "SYSTEM", "NOT ENFORCED", "SLEEP AFTER")
			for _, p := range s.Partitions {
				row(w, p.Name, p.Selector, p.IsDefault, secondsText(p.MaxTimeSeconds), fmt.Sprint(p.MemoryPerCpu>>20, "Mi"), float64(p.MilliCpu)/1000,
					classText(p.Class), cmp.Or(strings.Join(p.Herds, ","), "*"), p.Down, cmp.Or(p.System, "host"), notEnforcedIn(p), secondsText(p.SleepAfterSeconds))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&p.Selector, "nodes-with", "", "the `LABEL` of its nodes, KEY or KEY=VALUE")
	f.StringVar(&p.System, "system", "", "the `SYSTEM` that its jobs see, which nodes that boot the image need (default: the folders of each host)")
	f.StringVar(&p.Arch, "arch", "", "the `ARCHITECTURE` of its nodes: amd64 (the default) or arm64")
	f.StringVar(&p.Network, "network", "", "`open` lets jobs reach any address outside the cluster; node gives them whole nodes with their network")
	f.BoolVar(&p.Rdma, "rdma", false, "give jobs the RDMA devices of their nodes; that traffic is neither filtered nor encrypted")
	f.BoolVar(&p.UserNamespaces, "user-namespaces", false, "let jobs make user namespaces, which Apptainer needs")
	f.BoolVar(&p.IsDefault, "default", false, "use it for jobs that name no partition")
	f.DurationVar(&maxTime, "max-time", 0, "the longest time limit; 0: none")
	f.DurationVar(&defaultTime, "default-time", 0, "the time limit of jobs that give none (default: --max-time)")
	f.Int32Var(&p.MaxNodes, "max-nodes", 0, "the most nodes of one job; 0: no limit")
	f.StringSliceVar(&p.Herds, "herds", nil, "only these accounts may use it")
	f.BoolVar(&p.Down, "down", false, "jobs are accepted and do not start")
	f.DurationVar(&sleepAfter, "sleep-after", 0, "shut down workers with a BMC that are idle for so long, and wake them for waiting work; 0: never")
	f.Int32Var(&p.KeepAwake, "keep-awake", 0, "with --sleep-after: how many nodes stay on")
	class = classFlags(f)
	f.StringVar(&memory, "memory-per-cpu", "512Mi", "memory of jobs that ask for none")
	f.Float64Var(&share, "cpu-share", 1, "the share of a processor that one CPU of a job gets, from 0.01 to 1")
	return c
}
