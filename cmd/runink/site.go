package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm/job"
)

// siteKind describes one kind of batch job configuration record, such as a user, partition or QOS. The kind's put,
// set, list and delete commands are generated from this description.
type siteKind struct {
	name, short   string
	kind, plural  string // name in the API, and plural for help; both optional
	sample, flags string // argument and flags for the examples
	required      []string
	build         func(name string) (*v1.Site, error)
	filter        func(*v1.Site) *v1.Site
	table         func(io.Writer, *v1.Site)
	// inherit, if set, runs before the put subcommand stores s.
	inherit func(c *clusterCmd, s *v1.Site) error
	// adjust, if set, runs after the set subcommand has copied the flags to record, which is one of the records in s.
	adjust func(f *pflag.FlagSet, before, record proto.Message, s *v1.Site)
}

// commands returns the kind's parent command, and its put subcommand so that the caller can add flags. The set
// subcommand gets the same flags; see setCommand.
func (k siteKind) commands() (parent, put *cobra.Command) {
	arg, example := strings.ToUpper(k.name), "  runink "+k.name
	put = &cobra.Command{
		Use: "put " + arg, Short: "Create or replace a " + k.name, Args: exactArgs(1, arg), Example: example + " put " + k.sample + " " + k.flags,
		RunE: withAPI(func(c *clusterCmd) error {
			for _, flag := range k.required {
				if !c.Flags().Changed(flag) {
					return badInput(c, "--%s is required", flag).WithHint("for example: %s", strings.TrimSpace(c.Example))
				}
			}
			s, err := k.build(c.args[0])
			if err != nil {
				return err
			}
			if k.inherit != nil {
				if err := k.inherit(c, s); err != nil {
					return err
				}
			}
			if err := putSite(c.Context(), c.Client, s); err != nil {
				return err
			}
			if err := readStored(c.Context(), c.Client, s); err != nil {
				return err
			}
			return emitUsing(c, s, k.table)
		}),
	}
	list := withOutputFlag(&cobra.Command{
		Use: "list", Short: "List " + cmp.Or(k.plural, k.name+"s"), Args: cobra.NoArgs, Example: example + " list",
		RunE: withAPI(func(c *clusterCmd) error {
			s, err := v1.NewSiteServiceClient(c).Get(c.Context(), &v1.GetSiteRequest{})
			if err != nil {
				return err
			}
			return emit(c, k.filter(s), func(w io.Writer) { k.table(w, s) })
		}),
	})
	remove := &cobra.Command{
		Use: "delete " + arg, Short: "Delete a " + k.name + " (running jobs continue)", Args: exactArgs(1, arg), Example: example + " delete " + k.sample,
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewSiteServiceClient(c).Delete, &v1.DeleteFromSiteRequest{Kind: cmp.Or(k.kind, k.name), Name: c.args[0]})
		}),
	}
	addOutputFlag(put)
	set := k.setCommand()
	parent = clientGroup(&cobra.Command{Use: k.name, Short: k.short, Example: put.Example + "\n" + set.Example}, put, set, list, remove)
	return parent, put
}

// putSite stores records. It first checks the cluster's release, because one that is too old would store the records
// without some settings.
func putSite(ctx context.Context, api *apiclient.Client, s *v1.Site) error {
	if err := apiclient.RequireRelease(ctx, api); err != nil {
		return err
	}
	_, err := v1.NewSiteServiceClient(api).Put(ctx, &v1.PutSiteRequest{Site: s})
	return err
}

// keepForwarding leaves a partition with Slurm unless --forward is given, so that a script which was written before the
// move does not take the partition's jobs.
func keepForwarding(c *clusterCmd, s *v1.Site) error {
	if c.Flags().Changed("forward") {
		return nil
	}
	stored := slices.Clone(s.Partitions)
	err := readStored(c.Context(), c.Client, &v1.Site{Partitions: stored})
	s.Partitions[0].Forward = stored[0].Forward
	return err
}

// readStored replaces the records of s with the stored ones, which have the settings that a request may omit.
func readStored(ctx context.Context, api *apiclient.Client, s *v1.Site) error {
	if len(s.Partitions)+len(s.Accounts)+len(s.Users)+len(s.Qos) == 0 {
		return nil
	}
	stored, err := v1.NewSiteServiceClient(api).Get(ctx, &v1.GetSiteRequest{})
	replaceByName(s.Partitions, stored.GetPartitions())
	replaceByName(s.Accounts, stored.GetAccounts())
	replaceByName(s.Users, stored.GetUsers())
	replaceByName(s.Qos, stored.GetQos())
	return err
}

func replaceByName[T interface{ GetName() string }](records, replacements []T) {
	for i, r := range records {
		if at := slices.IndexFunc(replacements, func(other T) bool { return other.GetName() == r.GetName() }); at >= 0 {
			records[i] = replacements[at]
		}
	}
}

func newUserCmd() *cobra.Command {
	u := &v1.User{}
	var groups []int32
	var running map[string]string
	limits := &v1.UserLimits{}
	c, put := siteKind{
		name: "user", short: "Manage the Unix users who can submit batch jobs", sample: "ada", flags: "--uid 2001 --gid 2000 --herds analytics",
		required: []string{"uid", "gid", "herds"},
		build: func(name string) (*v1.Site, error) {
			u.Name, u.Home = name, cmp.Or(u.Home, "/home/"+name)
			var err error
			limits.Running, err = parseResources("--max-running", running)
			if len(running) > 0 || limits.Jobs != 0 || limits.Submitted != 0 {
				u.Limits = limits
			}
			for _, g := range groups {
				u.Groups = append(u.Groups, uint32(g)) // a negative ID wraps to a value that the server rejects
			}
			return &v1.Site{Users: []*v1.User{u}}, err
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Users: s.Users} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "UID", "GID", "GROUPS", "HOME", "LOGINS", "HERDS", "LIMITS")
			for _, u := range s.Users {
				row(w, u.Name, u.Uid, u.Gid, strings.Trim(fmt.Sprint(u.Groups), "[]"), u.Home, strings.Join(u.Logins, ","), strings.Join(u.Herds, ","),
					userLimitsText(u.Limits))
			}
		},
	}.commands()
	f := put.Flags()
	f.Uint32Var(&u.Uid, "uid", 0, "user ID, which must be the same on all hosts")
	f.Uint32Var(&u.Gid, "gid", 0, "primary group ID")
	f.Int32SliceVar(&groups, "groups", nil, "supplementary group `IDS`")
	f.StringVar(&u.Home, "home", "", "home directory (default: /home/USER)")
	f.Int64Var(&u.Shares, "shares", 1, "user's fair-share weight within each herd")
	f.StringSliceVar(&u.Logins, "logins", nil, "`IDENTITIES` that can run programs as this user from any machine, such as user:ada@example.org")
	f.StringSliceVar(&u.Herds, "herds", nil, "herds that the user's jobs can run in (sbatch --account); the first is the default")
	f.Int64Var(&limits.Jobs, "max-jobs", 0, "maximum number of running jobs (0 for no limit)")
	f.StringToStringVar(&running, "max-running", nil, "maximum resource `AMOUNTS` across the user's running jobs, such as cpu=64,gpu=4")
	f.Int64Var(&limits.Submitted, "max-submitted", 0, "maximum number of pending and running jobs and arrays (0 for no limit)")
	setsField(f, "max-jobs", "limits.jobs")
	setsField(f, "max-running", "limits.running")
	setsField(f, "max-submitted", "limits.submitted")
	addUserAccessFlags(f, u)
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

// notEnforcedIn lists the restrictions that a partition lifts for its jobs.
func notEnforcedIn(p *v1.Partition) string {
	text := map[string]string{job.OpenNetwork: "egress", job.NodeNetwork: "egress,ports"}[p.Network]
	if p.Rdma {
		text += ",rdma"
	}
	if p.UserNamespaces {
		text += ",namespaces"
	}
	if p.HostProfile != nil {
		text += ",host-profile"
	}
	return cmp.Or(strings.TrimPrefix(text, ","), "-")
}

func newMountCmd() *cobra.Command {
	m := &v1.Mount{}
	c, put := siteKind{
		name: "mount", short: "Share host directories or network file systems with batch jobs", sample: "home", flags: "--at /home", required: []string{"at"},
		build: func(name string) (*v1.Site, error) {
			m.Name = name
			return &v1.Site{Mounts: []*v1.Mount{m}}, nil
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Mounts: s.Mounts} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "AT", "FROM", "READ-ONLY", "HERDS")
			for _, m := range s.Mounts {
				row(w, m.Name, m.Path, cmp.Or(m.Nfs, strings.TrimSpace(m.Type+" "+m.Source), "host"), m.ReadOnly, cmp.Or(strings.Join(m.Herds, ","), "*"))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&m.Path, "at", "", "`FOLDER` to mount; without --nfs, it must exist on every host of a partition")
	setsField(f, "at", "path")
	f.StringVar(&m.Nfs, "nfs", "", "NFS export (`HOST:/PATH`) that nodes mount for their jobs")
	f.StringVar(&m.NfsOptions, "nfs-options", "", "nfs(5) mount `OPTIONS`, such as nconnect=4, proto=rdma or vers=3,nolock")
	f.StringVar(&m.Type, "type", "", "`TYPE` of a file system from an extension, such as lustre, for nodes that boot the image")
	f.StringVar(&m.Source, "source", "", "`SOURCE` to mount with --type, such as 10.0.0.2@tcp:/work")
	f.StringVar(&m.Options, "options", "", "the file system's own mount `OPTIONS`, with --type")
	f.BoolVar(&m.ReadOnly, "read-only", false, "mount read-only")
	f.StringSliceVar(&m.Herds, "herds", nil, "herds whose jobs can access the mount (default: all)")
	return c
}

func newPartitionCmd() *cobra.Command {
	p := &v1.Partition{}
	var maxTime, defaultTime, sleepAfter, outageTimeout time.Duration
	var class func() *v1.JobClass
	var hostProfile func() (*v1.HostProfile, error)
	var memory string
	var share float64
	c, put := siteKind{
		name: "partition", short: "Manage partitions: the nodes that run batch jobs, and their limits", sample: "batch", flags: "--nodes-with pool=batch --default",
		required: []string{"nodes-with"}, inherit: keepForwarding, adjust: keepOneDefault,
		build: func(name string) (_ *v1.Site, err error) {
			p.Name, p.MaxTimeSeconds, p.MilliCpu = name, wholeSeconds(maxTime), int64(math.Round(share*1000))
			p.DefaultTimeSeconds, p.SleepAfterSeconds, p.Class = wholeSeconds(defaultTime), wholeSeconds(sleepAfter), class()
			p.OutageTimeoutSeconds = wholeSeconds(outageTimeout)
			if p.HostProfile, err = hostProfile(); err != nil {
				return nil, err
			}
			p.MemoryPerCpu, err = parseSize("--memory-per-cpu", memory)
			return &v1.Site{Partitions: []*v1.Partition{p}}, err
		},
		filter: func(s *v1.Site) *v1.Site { return &v1.Site{Partitions: s.Partitions} },
		table: func(w io.Writer, s *v1.Site) {
			row(w, "NAME", "NODES WITH", "DEFAULT", "MAX TIME", "MEMORY PER CPU", "CPU SHARE", "RANK", "HERDS", "DOWN", "SYSTEM", "NOT ENFORCED", "SLEEP AFTER", "OUTAGE POLICY", "OUTAGE TIMEOUT", "FORWARD", "RULES")
			for _, p := range s.Partitions {
				policy, timeout := site.OutagePolicy(p)
				row(w, p.Name, p.Selector, p.IsDefault, secondsText(p.MaxTimeSeconds), fmt.Sprint(p.MemoryPerCpu>>20, "Mi"), float64(p.MilliCpu)/1000,
					classText(p.Class), cmp.Or(strings.Join(p.Herds, ","), "*"), p.Down, cmp.Or(p.System, "host"), notEnforcedIn(p), secondsText(p.SleepAfterSeconds),
					policy, secondsText(timeout), p.Forward, settingsText(p.Rules))
			}
		},
	}.commands()
	f := put.Flags()
	f.StringVar(&p.Selector, "nodes-with", "", "node `LABEL` that selects the partition's nodes, as KEY or KEY=VALUE")
	f.StringVar(&p.System, "system", "", "`SYSTEM` (root file system) for jobs, required on nodes that boot the image (default: each host's own directories)")
	f.StringVar(&p.Arch, "arch", "", "node `ARCHITECTURE`: amd64 (default) or arm64")
	f.StringVar(&p.Network, "network", "", "network mode: `open` lets jobs reach any address outside the cluster; node gives jobs whole nodes with the host network")
	f.StringVar(&p.Subnet, "subnet", "", "with --network node, resolve the names of a job's nodes to their addresses in this subnet (`ADDR/LEN`)")
	f.BoolVar(&p.Rdma, "rdma", false, "give jobs access to their nodes' RDMA devices; RDMA traffic is not filtered or encrypted")
	f.BoolVar(&p.UserNamespaces, "user-namespaces", false, "allow jobs to create user namespaces, which Apptainer requires")
	f.BoolVar(&p.IsDefault, "default", false, "make this the default partition")
	durationVar(f, &maxTime, "max-time", "maximum time limit (0 for no limit)")
	durationVar(f, &defaultTime, "default-time", "time limit for jobs that do not specify one (default: --max-time)")
	f.Int32Var(&p.MaxNodes, "max-nodes", 0, "maximum number of nodes per job (0 for no limit)")
	f.StringSliceVar(&p.Herds, "herds", nil, "herds (Slurm accounts) that can use the partition (default: all)")
	f.BoolVar(&p.Down, "down", false, "accept jobs but do not start them")
	f.BoolVar(&p.Forward, "forward", false, "send new jobs to Slurm's partition of the same name (default: unchanged; see runink slurm --forward-to)")
	durationVar(f, &sleepAfter, "sleep-after", "idle time after which workers with a BMC are powered off until work is pending (0 for never)")
	f.StringVar(&p.OutagePolicy, "outage-policy", "", "`POLICY` of a node without a leader: continue keeps its jobs running; fence kills them at the timeout (default: unchanged, or continue)")
	durationVar(f, &outageTimeout, "outage-timeout", "how long a node may be silent before its jobs are requeued (default: unchanged, or 5m)")
	f.Int32Var(&p.KeepAwake, "keep-awake", 0, "number of nodes to keep powered on (with --sleep-after)")
	class, hostProfile = classFlags(f), hostProfileFlags(f)
	addPartitionRuleFlags(f, p)
	f.StringVar(&memory, "memory-per-cpu", "512Mi", "memory per CPU for jobs that do not request memory")
	f.Float64Var(&share, "cpu-share", 1, "fraction of a host CPU that each job CPU receives, from 0.01 to 1")
	setsField(f, "nodes-with", "selector")
	setsField(f, "default", "is_default")
	setsField(f, "cpu-share", "milli_cpu")
	return c
}
