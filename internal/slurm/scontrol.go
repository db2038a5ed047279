package slurm

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

const scontrolVerbs = "show job|step|node|partition|reservation|licenses|topology|config|hostnames|hostlist|hostlistsorted [NAME], " +
	"hold|release|requeue|requeuehold|suspend|resume|top|wait_job JOB..., update JobId=JOB KEY=VALUE..., write batch_script JOB [FILE], explain JOB, ping or version; " +
	"for operators: update NodeName=|PartitionName=, create|update|delete ReservationName=, reboot or cancel_reboot"

func scontrolCommand() command {
	return command{
		usage:   "[OPTION]... COMMAND\nCommands: " + scontrolVerbs + "\nExample: scontrol show job 12",
		run:     (*process).scontrol,
		options: cmdline.Syntax{Supported: `all|a clusters|cluster|M= details|d hide json? local oneliner|o help|h`, Ignored: `future quiet|Q verbose|v`, Rejected: `federation sibling uid|u= yaml?`},
	}
}

func (p *process) scontrol(ctx context.Context, o *options, args []string) error {
	if err := p.CheckCluster(ctx, o); err != nil {
		return err
	}
	if len(args) == 0 {
		return cmdline.Unsupported("scontrol without a command").WithHint("use %s", scontrolVerbs)
	}
	if p.isAdminVerb(args) {
		return p.runAdminVerb(ctx, o, args)
	}
	verb := strings.ToLower(args[0])
	switch verb {
	case "show":
		return p.show(ctx, o, args[1:])
	case "update":
		return p.update(ctx, args[1:])
	case "ping":
		return p.ping(ctx)
	case "write":
		return p.writeScript(ctx, args[1:])
	case "explain":
		return p.explain(ctx, args[1:])
	case "version":
		fmt.Fprintln(p.Stdout, p.VersionLine(ctx))
		return nil
	case "hold", "uhold", "release", "requeue", "requeuehold", "suspend", "resume", "top", "wait_job":
		refs, err := p.namedJobs(ctx, args[1:])
		if err := cmp.Or(err, rejectSteps(refs)); err != nil {
			return err
		}
		if len(refs) == 0 {
			return cmdline.Invalid("%s requires a job ID", verb)
		}
		switch verb {
		case "requeuehold":
			return p.requeueHeld(ctx, refs)
		case "suspend":
			return p.suspend(ctx, refs)
		case "top":
			return p.moveToTop(ctx, refs)
		case "wait_job":
			return p.waitUntilRunning(ctx, refs)
		}
		return p.change(ctx, &v1.ChangeJobRequest{Action: verb}, refs)
	}
	return cmdline.Unsupported("scontrol "+verb).WithHint("use %s", scontrolVerbs)
}

// pingTimeout is how long ping waits for the leader. Monitors call it to learn of an outage, so it does not retry.
const pingTimeout = 3 * time.Second

func (p *process) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	var site *v1.ListPartitionsResponse
	err := p.callOnce(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		site, err = c.ListPartitions(ctx, &v1.ListPartitionsRequest{Brief: true})
		return err
	})
	if errs.IsTransient(err) {
		fmt.Fprintln(p.Stdout, "Slurmctld(primary) at (null) is DOWN")
		return p.Outage(err)
	}
	if err == nil {
		fmt.Fprintf(p.Stdout, "Slurmctld(primary) at %s is UP\n", site.Cluster)
	}
	return err
}

// suspend suspends jobs. The leader skips the pending elements of an array. They can still start,
// so suspend reports them as an error.
func (p *process) suspend(ctx context.Context, refs []reference) error {
	jobs, err := p.fetch(ctx, selection{refs: refs}) // Afterwards, pending elements may have started on the freed CPUs.
	if err != nil {
		return err
	}
	result := p.change(ctx, &v1.ChangeJobRequest{Action: "suspend"}, refs)
	for _, j := range jobs {
		if j.ArrayId != 0 && j.State == job.Pending {
			p.Report(cmdline.Invalid("Job is pending execution: cannot suspend job %s", jobID(j)).WithHint("use `scontrol hold` to keep it from starting"))
			result = cmp.Or[error](result, cmdline.ExitCode(1))
		}
	}
	return result
}

// namedJobs resolves arguments to jobs. An argument has the form ID, JobId=ID or JobName=NAME. A name selects only
// the caller's jobs.
func (p *process) namedJobs(ctx context.Context, args []string) (refs []reference, err error) {
	for _, arg := range args {
		var found []reference
		switch key, value, _ := strings.Cut(arg, "="); strings.ToLower(key) {
		case "name", "jobname":
			if found, err = p.matchingJobs(ctx, selection{names: []string{value}}, p.ownUserFilter(), false); err == nil && len(found) == 0 {
				err = cmdline.Invalid("%s: you have no job named %q in the queue", invalidJobID, value)
			}
		default:
			found, err = parseReferences(strings.NewReplacer("jobid=", "", "job=", "").Replace(strings.ToLower(arg)))
		}
		if err != nil {
			return nil, err
		}
		refs = append(refs, found...)
	}
	return refs, nil
}

func (p *process) writeScript(ctx context.Context, args []string) error {
	if len(args) < 2 || len(args) > 3 || !strings.EqualFold(args[0], "batch_script") {
		return cmdline.Unsupported("this form of scontrol write").WithHint("use write batch_script JOB [FILE], with - for standard output")
	}
	refs, err := parseReferences(args[1])
	if err != nil || len(refs) != 1 {
		return cmp.Or[error](err, cmdline.Invalid("write batch_script requires exactly one job ID"))
	}
	var script *v1.ReadJobScriptResponse
	if err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		script, err = c.ReadScript(ctx, &v1.ReadJobScriptRequest{Id: refs[0].id})
		return err
	}); err != nil {
		return err
	}
	file := append(args, fmt.Sprintf("slurm-%d.sh", refs[0].id))[2]
	if file == "-" {
		_, err = p.rawStdout.Write(script.Text)
	} else if err = os.WriteFile(file, script.Text, 0o666); err == nil {
		fmt.Fprintf(p.Stdout, "batch script for job %d written to %s\n", refs[0].id, file)
	}
	return err
}

// requeueHeld holds and requeues each job in a single call, so that a rejected requeue does not leave the job held.
func (p *process) requeueHeld(ctx context.Context, refs []reference) error {
	for _, r := range refs {
		rejection, err := p.changeOne(ctx, &v1.ChangeJobRequest{Action: "requeuehold"}, r)
		if err := cmp.Or(err, rejection); err != nil {
			return err
		}
	}
	return nil
}

// waitUntilRunning implements scontrol wait_job.
func (p *process) waitUntilRunning(ctx context.Context, refs []reference) error {
	for backoff := cmdline.NewBackoff(); len(refs) > 0; {
		switch jobs, err := p.fetch(ctx, selection{refs: refs[:1]}); {
		case err != nil:
			return err
		case len(jobs) == 0:
			return cmdline.Invalid("%s: job %s not found", invalidJobID, refs[0])
		case slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.State == job.Running }):
			refs = refs[1:]
		case !slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.Ended == nil }):
			return cmdline.Invalid("Job %s no longer running", refs[0])
		case backoff.Wait(ctx) != nil:
			return ctx.Err()
		}
	}
	return nil
}

func (p *process) show(ctx context.Context, o *options, args []string) error {
	entity, names, _ := strings.Cut(strings.Replace(strings.Join(args, " "), "=", " ", 1), " ")
	entityIs := func(word string) bool { return len(entity) >= 3 && strings.HasPrefix(word, strings.ToLower(entity)) }
	if !entityIs("hostnames") && !entityIs("hostlistsorted") { // These need no cluster.
		if err := p.loadRelease(ctx); err != nil {
			return err
		}
	}
	if p.release().hideCancelsDetails && o.Overrides("hide", "details") {
		o.Remove("details")
	}
	switch {
	case o.Has("json") && !entityIs("jobs") && !entityIs("nodes") && !entityIs("partitions"):
		return cmdline.Unsupported("--json for this command").WithHint("use --json with show job, show node or show partition")
	case entityIs("jobs") || entityIs("jobid"):
		return p.showJobs(ctx, o, names)
	case entityIs("steps") || entityIs("stepid"):
		return p.showSteps(ctx, o, names)
	case entityIs("nodes") || entityIs("nodename"):
		return p.showNodes(ctx, o, names)
	case entityIs("partitions") || entityIs("partitionname"):
		return p.showPartitions(ctx, o, names)
	case entityIs("reservations") || entityIs("reservationname"):
		return p.showReservations(ctx, o, names)
	case entityIs("licenses") || entityIs("licences"):
		return p.showLicences(ctx, o, names)
	case entityIs("topology"):
		return p.showTopology(ctx, names)
	case entityIs("config"):
		return p.showConfig(ctx)
	case !entityIs("hostnames") && !entityIs("hostlistsorted"):
		return cmdline.Unsupported("scontrol show "+entity).WithHint("use %s", scontrolVerbs)
	}
	hosts, err := cmdline.ParseNodes(cmp.Or(names, p.Getenv("SLURM_JOB_NODELIST")))
	switch {
	case err != nil:
		return err
	case len(hosts) == 0:
		return cmdline.Invalid("the host list is empty").WithHint("specify a host list such as n[1-3]")
	case entityIs("hostnames"):
		fmt.Fprintln(p.Stdout, strings.Join(hosts, "\n"))
		return nil
	case !entityIs("hostlist"):
		slices.SortFunc(hosts, compareNatural)
	}
	fmt.Fprintln(p.Stdout, notation.CompressHosts(hosts))
	return nil
}
