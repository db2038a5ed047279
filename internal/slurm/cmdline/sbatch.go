package cmdline

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// Options that sbatch, srun and salloc share. Runink always behaves as if --use-min-nodes were given.
const (
	SupportedOptions = ` cores-per-socket= distribution|m= extra-node-info|B= sockets-per-node= tres-per-task= use-min-nodes `
	IgnoredOptions   = ` acctg-freq= contiguous core-spec|S= cpu-freq= delay-boot= gpu-freq=
		gres-flags= hint= mem-bind= no-kill|k? ntasks-per-core= ntasks-per-socket= oversubscribe|s prefer= priority=
		profile= spread-job threads-per-core= time-min= verbose|v wckey= `
	RejectedOptions = ` bb= bbf= cluster-constraint= container-id= extra= gid= gpus-per-socket= mcs-label=
		network= oom-kill-step? power= reboot resv-ports? segment= stepmgr thread-spec= tres-bind= uid= `
)

// WouldBeAccepted is the answer to --test-only.
const WouldBeAccepted = "the job would be accepted; Runink does not estimate its start time"

// Sbatch returns the sbatch command.
func Sbatch() Command {
	return Command{
		Usage: "[OPTION]... [SCRIPT [ARGUMENT]...]\nSubmit a batch script. Example: sbatch -c 2 --mem=1G -t 10 job.sh",
		Run:   (*Process).sbatch, Kind: Submission,
		Options: Syntax{
			InOrder: true,
			Supported: `account|A= array|a= begin|b= chdir|workdir|D= clusters|cluster|M= comment= constraint|C= cpus-per-task|c= dependency|d= error|e=
				exclusive? export= hold|H ignore-pbs input|i= job-name|J= kill-on-invalid-dep= mem= mem-per-cpu= no-requeue nodelist|w= nodes|N= ntasks|n=
				ntasks-per-node|tasks-per-node= open-mode= output|o= parsable partition|p= quiet|Q requeue signal= test-only time|t= wait|W wrap= help|h
				container= deadline= tmp= exclude|x= gpus|G= gpus-per-node= gpus-per-task= gres= cpus-per-gpu= mem-per-gpu= mincpus= nodefile|F= ntasks-per-gpu=
				get-user-env? gpu-bind= mail-type= mail-user= licenses|L= nice? overcommit|O propagate? qos|q= reservation= switches= max-switch-wait=` + SupportedOptions,
			Ignored:  IgnoredOptions + `wait-all-nodes=`,
			Rejected: RejectedOptions + `batch= export-file=`,
			Variables: SubmissionVariables("SBATCH") + `SBATCH_ARRAY_INX=array SBATCH_BATCH SBATCH_CONTAINER SBATCH_DISTRIBUTION SBATCH_ERROR SBATCH_EXPORT
				SBATCH_GET_USER_ENV SBATCH_IGNORE_PBS SBATCH_INPUT SBATCH_JOB_NAME SBATCH_NO_REQUEUE SBATCH_OPEN_MODE SBATCH_OUTPUT SBATCH_REQUEUE SBATCH_WAIT
				SBATCH_WAIT_ALL_NODES`,
		},
	}
}

// omitsJobID reports whether --quiet applies. In the released form, it does not with --parsable.
func (p *Process) omitsJobID(ctx context.Context, o *Options) (bool, error) {
	isQuiet := o.settings["quiet"].from > directive // Slurm ignores this option in a script.
	if !isQuiet || !o.Has("parsable") {
		return isQuiet, nil
	}
	settings, err := p.Settings(ctx)
	return settings.Release == plain.Release2411, err
}

func (p *Process) sbatch(ctx context.Context, o *Options, args []string) error {
	req, err := p.submission(ctx, o, args)
	if err != nil {
		return err
	}
	if err := p.CheckCluster(ctx, o); err != nil {
		return err
	}
	omitsID, err := p.omitsJobID(ctx, o)
	if err != nil {
		return err
	}
	resp, err := p.callAgent(ctx, plain.Request{Submit: req})
	if resp.Notice != "" {
		p.Notice("%s", resp.Notice)
	}
	switch {
	case err != nil:
		return errs.Wrap("Batch job submission failed", err)
	case req.DryRun:
		fmt.Fprintln(p.Stderr, "sbatch:", WouldBeAccepted)
		return nil
	case omitsID:
	case o.Has("parsable") && p.Cluster != "":
		fmt.Fprintf(p.Stdout, "%d;%s\n", resp.ID, p.Cluster)
	case o.Has("parsable"):
		fmt.Fprintln(p.Stdout, resp.ID)
	case p.Cluster != "":
		fmt.Fprintln(p.Stdout, "Submitted batch job", resp.ID, "on cluster", p.Cluster)
	default:
		fmt.Fprintln(p.Stdout, "Submitted batch job", resp.ID)
	}
	if err := p.Stdout.Flush(); err != nil || !o.Has("wait") {
		return err
	}
	return p.waitFor(ctx, resp.ID)
}

// submission builds the request from the script, the options and the state of this process.
func (p *Process) submission(ctx context.Context, o *Options, args []string) (*plain.Submission, error) {
	name, text, err := p.loadScript(o, args)
	if err != nil {
		return nil, err
	}
	dir, dirErr := syscall.Getwd() // unlike os.Getwd, this resolves symlinks, which may not be visible inside the job
	host, hostErr := os.Hostname()
	umask, umaskErr := p.Umask()
	if err := cmp.Or(p.checkSupport(o), p.checkDistribution(ctx, o), umaskErr, errs.Wrap("get the working directory", dirErr), hostErr); err != nil {
		return nil, err
	}
	spec, env := p.JobSpec(o, dir), p.ExportedEnv(o, false)
	if o.Err != nil {
		return nil, o.Err
	}
	if err := p.passOnExport(ctx, o, env); err != nil {
		return nil, err
	}
	spec.Name = cmp.Or(spec.Name, filepath.Base(name))
	env["SLURM_SUBMIT_DIR"], env["SLURM_SUBMIT_HOST"] = dir, host
	script := &plain.Script{Text: text, Umask: umask}
	if len(args) > 0 {
		spec.Command, script.Args = Absolute(dir, name), AsBytes(args[1:])
	}
	return p.finishSubmission(o, spec, script, env)
}

// finishSubmission adds the variables that mirror the options to env, and returns the request.
func (p *Process) finishSubmission(o *Options, spec *plain.Spec, script *plain.Script, env Environment) (*plain.Submission, error) {
	p.noteStepExport(o, script.Text, env)
	p.ExportOptions(o, env)
	delete(env, "SLURM_OPEN_MODE")
	if spec.Append {
		env["SLURM_OPEN_MODE"] = "a" // passes --open-mode=append on to the script's srun commands
	}
	if o.Has("get-user-env") || !exportsAll(o) && !strings.EqualFold(o.Text("export"), "NIL") {
		env[plain.LoginVariable] = "1"
	}
	script.Env = AsBytes(env.List())
	for _, path := range []string{spec.WorkDir, spec.Command, spec.Container} {
		if !utf8.ValidString(path) { // JSON encoding would corrupt the path
			return nil, cmp.Or[error](o.Err, Invalid("the path %q is not valid UTF-8", path).WithHint("rename the file or directory"))
		}
	}
	return &plain.Submission{RequestID: plain.NewID(), Spec: spec, Script: script, Hold: o.Has("hold"), DryRun: o.Has("test-only")}, o.Err
}

// loadScript reads the script and parses its directives. name is the script's path, or Slurm's default job name if
// the script has no path.
func (p *Process) loadScript(o *Options, args []string) (name string, text []byte, err error) {
	name, location, in := "sbatch", "standard input", p.Stdin
	switch {
	case len(args) > 0 && args[0] == ":":
		return "", nil, Heterogeneous()
	case o.Has("wrap") && len(args) > 0:
		return "", nil, Invalid("script arguments are not permitted with --wrap").WithHint("put the whole command in quotes")
	case o.Has("wrap"):
		return "wrap", []byte("#!/bin/sh\n" + o.Text("wrap") + "\n"), nil
	case len(args) > 0:
		f, err := os.Open(args[0])
		if err != nil {
			if onPath, lookErr := exec.LookPath(args[0]); lookErr == nil {
				f, err = os.Open(onPath)
			}
		}
		if err != nil {
			return "", nil, errs.Wrap("Unable to open file", err)
		}
		defer f.Close()
		name, location, in = f.Name(), f.Name(), f
	}
	if text, err = p.readScript(location, in); err == nil {
		err = p.readDirectives(o, location, string(text))
	}
	if o.Has("wrap") {
		o.Fail("wrap", Invalid("this option is allowed only on the command line"))
	}
	return name, text, err
}

// waitFor waits until a job or array has ended, no matter how long the cluster is unavailable, and returns its
// highest exit code.
func (p *Process) waitFor(ctx context.Context, id uint64) error {
	req := plain.Request{Wait: &plain.Wait{ID: id, Seconds: int32(RetryTimeout / 2 / time.Second)}}
	for backoff := NewBackoff(); ; {
		start := time.Now()
		switch resp, err := p.callAgentOnce(ctx, req); {
		case err != nil && !errs.IsTransient(err):
			return err
		case resp.End != nil:
			if resp.End.Notice != "" {
				p.Notice("%s", resp.End.Notice)
			}
			return ExitCode(resp.End.Code)
		case time.Since(start) > time.Second:
			continue
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// Absolute returns name as an absolute path, resolving a relative name against dir.
func Absolute(dir, name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}

// AsBytes converts strings to byte slices, for values that may not be valid UTF-8.
func AsBytes(texts []string) (out [][]byte) {
	for _, text := range texts {
		out = append(out, []byte(text))
	}
	return out
}
