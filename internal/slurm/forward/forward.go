// Package forward lets the Slurm commands serve a site whose partitions are divided between Runink and Slurm.
//
// A command line goes to the system that has its partition, jobs or nodes. Slurm gets it through its own commands,
// which run as the user, so every option and plugin of Slurm keeps working. A command that concerns both systems runs on
// both, prints one listing, and fails if either system fails: a workflow engine takes a missing row for an ended job.
//
// Like package cmdline, this package imports neither gRPC nor the API.
package forward

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// Variable is the environment variable with which a user addresses only Runink, by setting it to "no".
const Variable = "RUNINK_FORWARD"

// recheckAfter is how long commands trust a saved answer that the cluster does not forward. A burst of commands then
// costs the leader no additional calls.
const recheckAfter = time.Second

// Invocation is one run of a command.
type Invocation struct {
	*cmdline.Process
	Command cmdline.Command
	Args    []string
	Queries Queries // unset for sbatch, which needs none

	line     cmdline.Scanned
	settings plain.Settings
	// usedStdin is the script that was read from standard input.
	usedStdin []byte
	// foreignQueue is the queue that the script names for another scheduler.
	foreignQueue string
}

// Queries is what forwarding needs from the commands that list jobs and nodes.
type Queries struct {
	OwnNodes    func(context.Context) ([]string, error) // the nodes of Runink's partitions
	HasJobs     func(context.Context) (bool, error)     // whether the caller can see a job of Runink, in any state
	QueueFormat func(*cmdline.Options) string           // the format of squeue without --format
	Compare     func(a, b string) int                   // the order of two cells
}

// route holds the arguments for each system. A system with nil arguments is not asked.
type route struct {
	runink, slurm []string
	// either is set if the command looks up a name that only one system needs to know.
	either bool
	// byDefault is set if the command goes to Slurm although it names nothing of Slurm's.
	byDefault bool
	// isOneChange is set if Slurm must not make its part of a change that Runink has rejected.
	isOneChange bool
}

// Main runs the command on Runink, on Slurm or on both, and returns its exit code. It does not return if it replaces
// the process with Slurm's command.
func (v *Invocation) Main(ctx context.Context) int {
	v.Args = append([]string{}, v.Args...)
	v.line = v.Scan(v.Command.Options, v.Args)
	r, err := v.route(ctx)
	switch {
	case err != nil:
	case r.slurm == nil:
		return v.Process.Main(ctx, v.Command, r.runink)
	case r.runink == nil:
		err = v.execSlurm(r.slurm)
	default:
		return v.runBoth(ctx, r)
	}
	v.Report(err)
	return 1
}

func (v *Invocation) toRunink() route { return route{runink: v.Args} }
func (v *Invocation) toSlurm() route  { return route{slurm: v.Args} }
func (v *Invocation) toBoth() route   { return route{runink: v.Args, slurm: v.Args} }

func (v *Invocation) toSlurmByDefault() route { return route{slurm: v.Args, byDefault: true} }

func (v *Invocation) route(ctx context.Context) (route, error) {
	if v.isLocal() {
		return v.toRunink(), nil
	}
	if saved, at, err := plain.ReadSettings(v.Socket); err == nil && saved.ForwardTo == "" && v.Now.Sub(at).Abs() < recheckAfter {
		return v.toRunink(), nil
	}
	var err error
	if v.settings, err = v.SettingsNow(ctx); err != nil {
		return v.routeWithoutAgent(), nil
	}
	if v.settings.ForwardTo == "" {
		return v.toRunink(), nil
	}
	r, err := v.routeCommand(ctx)
	if err != nil || r.slurm == nil || canReachSlurm() {
		return r, err
	}
	// Such a job cannot have submitted anything to Slurm, so Runink's part of a listing is complete for it.
	if r.byDefault || r.runink != nil && slices.Equal(r.runink, v.Args) {
		return v.toRunink(), nil
	}
	return route{}, cmdline.Invalid("this request is for Slurm, but this job has no access to Slurm's authentication socket").
		WithHint("run the command on a login node, or ask an operator to add the socket to the partition's host profile")
}

// isLocal reports whether the command line needs no cluster, or no other cluster than Runink.
func (v *Invocation) isLocal() bool {
	switch {
	case v.Getenv(Variable) == "no", slices.ContainsFunc([]string{"help", "usage", "version", "helpformat"}, v.line.Has):
		return true
	case v.Name == "srun":
		return plain.InJob() && v.line.FromVariable("jobid")
	}
	return v.Name == "scontrol" && isLocalVerb(v.positional())
}

// routeWithoutAgent handles a host that has never learnt the settings. A job of Slurm inherits the PATH of its login
// node, so on a node that has the package, the job finds Runink's commands first. Elsewhere, Runink's command reports
// the problem.
func (v *Invocation) routeWithoutAgent() route {
	if !isSlurmJob(v.Getenv("SLURM_JOB_ID")) || plain.InJob() {
		return v.toRunink()
	}
	if v.settings.ForwardTo = v.slurmOnPath(); v.settings.ForwardTo == "" {
		return v.toRunink()
	}
	return v.toSlurm()
}

// canReachSlurm reports whether Slurm's commands can authenticate. In a job's sandbox, they need the socket of munged or
// sackd.
func canReachSlurm() bool {
	return !plain.InJob() || slices.ContainsFunc([]string{"/run/munge", "/run/slurm"}, func(dir string) bool {
		_, err := os.Stat(dir)
		return err == nil
	})
}

func (v *Invocation) routeCommand(ctx context.Context) (route, error) {
	if v.Name == "sbatch" {
		if err := v.readDirectives(); err != nil {
			return route{}, err
		}
	}
	clusters := v.line.List("clusters")
	if len(clusters) > 0 && !slices.Contains(clusters, "all") && !slices.Contains(clusters, v.settings.Cluster) {
		return v.toSlurm(), nil
	}
	r, err := v.routeByName(ctx)
	if err != nil {
		return route{}, err
	}
	if len(clusters) > 1 && r.runink != nil {
		r.runink = v.withOption(r.runink, "--clusters="+v.settings.Cluster)
	}
	if slices.Equal(clusters, []string{v.settings.Cluster}) && r.slurm != nil && canReachSlurm() {
		// If Slurm does not answer, its own command reports that.
		if name, err := v.slurmClusterName(ctx); err == nil && name != v.settings.Cluster {
			return v.toRunink(), nil
		}
	}
	return r, nil
}

func (v *Invocation) routeByName(ctx context.Context) (route, error) {
	switch v.Name {
	case "sbatch", "salloc":
		return v.routeSubmission(ctx)
	case "srun":
		if v.line.Has("jobid") {
			return v.routeByJob(v.line.Text("jobid")), nil
		}
		return v.routeSubmission(ctx)
	case "sbcast":
		if v.line.Has("jobid") {
			return v.routeByJob(v.line.Text("jobid")), nil
		}
		return v.routeByJob(v.Getenv("SLURM_JOB_ID")), nil
	case "squeue", "scancel":
		// Each system rejects the nodes of the other.
		if at := slices.IndexFunc(v.line.Words, func(w cmdline.Word) bool { return w.Option == "nodelist" }); at >= 0 && len(v.jobLists()) == 0 {
			return v.routeNodes(ctx, v.line.Words[at])
		}
		return v.splitJobs(v.jobLists()), nil
	case "sacct", "sprio", "sstat", "seff":
		return v.splitJobs(v.jobLists()), nil
	case "sinfo":
		return v.routeSinfo(ctx), nil
	case "scontrol":
		return v.routeScontrol(ctx)
	}
	// Accounts, shares and statistics exist in both systems, and cannot be added up.
	switch {
	case !canReachSlurm():
	case v.changesAccounts():
		v.Notice("this changes only Slurm's accounts; for Runink's partitions, dump them and run `runink import-slurm --prune` again")
	default:
		v.noticeOnTerminal("this command covers only Slurm's partitions; set %s=no for Runink's", Variable)
	}
	return v.toSlurmByDefault(), nil
}

func (v *Invocation) changesAccounts() bool {
	words := v.positional()
	return v.Name == "sacctmgr" && len(words) > 0 && abbreviates(words[0].Value, "add", "create", "modify", "update", "delete", "remove", "load")
}

// namesOtherClusters reports whether a listing may have a section for each of several clusters.
func (v *Invocation) namesOtherClusters() bool {
	return v.line.Has("clusters") && v.line.Text("clusters") != v.settings.Cluster
}

func (v *Invocation) routeByJob(id string) route {
	if isSlurmJob(id) {
		return v.toSlurm()
	}
	return v.toRunink()
}

func (v *Invocation) positional() (words []cmdline.Word) {
	for _, w := range v.line.Words {
		if w.Option == "" {
			words = append(words, w)
		}
	}
	return words
}

// noticeOnTerminal prints a notice only for a person, because programs take text on standard error for a failure.
func (v *Invocation) noticeOnTerminal(format string, args ...any) {
	if v.StderrIsTerminal {
		v.Notice(format, args...)
	}
}
