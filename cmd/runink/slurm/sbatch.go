package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// Options that sbatch, srun and salloc treat alike.
const (
	tuningOptions = ` acctg-freq= contiguous cores-per-socket= cpu-freq= delay-boot= extra-node-info|B= gpu-bind= gpu-freq=
		gres-flags= hint= mail-type= mail-user= mem-bind= no-kill|k? ntasks-per-core= ntasks-per-socket= oversubscribe|s prefer= priority=
		profile= propagate? sockets-per-node= spread-job switches= threads-per-core= time-min= use-min-nodes verbose|v wckey= `
	refusedOptions = ` bb= bbf= cluster-constraint= core-spec|S= deadline= gid= gpus-per-socket= mcs-label=
		network= power= reboot thread-spec= tres-per-task= uid= `
)

func sbatchCommand() command {
	return command{
		usage: "[OPTION]... [SCRIPT [ARGUMENT]...]\nSubmit a batch script. Example: sbatch -c 2 --mem=1G -t 10 job.sh",
		run:   (*process).sbatch, usageCode: 255,
		options: syntax{
			inOrder: true,
			built: `account|A=$SBATCH_ACCOUNT array|a=$SBATCH_ARRAY_INX begin|b= chdir|workdir|D= clusters|cluster|M=$SBATCH_CLUSTERS comment=
				constraint|C=$SBATCH_CONSTRAINT cpus-per-task|c= dependency|d= error|e=$SBATCH_ERROR exclusive?$SBATCH_EXCLUSIVE
				export=$SBATCH_EXPORT hold|H ignore-pbs$SBATCH_IGNORE_PBS input|i=$SBATCH_INPUT job-name|J=$SBATCH_JOB_NAME kill-on-invalid-dep=
				mem=$SBATCH_MEM_PER_NODE mem-per-cpu=$SBATCH_MEM_PER_CPU no-requeue$SBATCH_NO_REQUEUE nodelist|w= nodes|N= ntasks|n=
				ntasks-per-node|tasks-per-node= open-mode=$SBATCH_OPEN_MODE output|o=$SBATCH_OUTPUT parsable partition|p=$SBATCH_PARTITION
				quiet|Q requeue$SBATCH_REQUEUE signal=$SBATCH_SIGNAL test-only time|t=$SBATCH_TIMELIMIT wait|W$SBATCH_WAIT wrap= help|h
				container=$SBATCH_CONTAINER tmp=
				exclude|x= gpus|G=$SBATCH_GPUS gpus-per-node=$SBATCH_GPUS_PER_NODE gpus-per-task=$SBATCH_GPUS_PER_TASK gres=$SBATCH_GRES
				cpus-per-gpu=$SBATCH_CPUS_PER_GPU mem-per-gpu=$SBATCH_MEM_PER_GPU mincpus= nodefile|F= ntasks-per-gpu=
				licenses|L= nice? qos|q=$SBATCH_QOS reservation=$SBATCH_RESERVATION`,
			tuning:  tuningOptions + `distribution|m= get-user-env? wait-all-nodes=`,
			refused: refusedOptions + `batch= export-file= overcommit|O`,
		},
	}
}

func (p *process) sbatch(ctx context.Context, o *options, args []string) error {
	req, err := p.submission(o, args)
	if err != nil {
		return err
	}
	if err := p.checkCluster(ctx, o); err != nil {
		return err
	}
	var answer *v1.SubmitJobResponse
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		answer, err = c.Submit(ctx, req)
		return err
	})
	switch {
	case err != nil:
		return errs.Wrap("Batch job submission failed", err)
	case req.DryRun:
		fmt.Fprintln(p.stderr, "sbatch: the job would be accepted; Runink does not estimate its start time")
		return nil
	case o.has("parsable") && p.cluster != "":
		fmt.Fprintf(p.stdout, "%d;%s\n", answer.Id, p.cluster)
	case o.has("parsable"):
		fmt.Fprintln(p.stdout, answer.Id)
	case o.has("quiet"):
	case p.cluster != "":
		fmt.Fprintln(p.stdout, "Submitted batch job", answer.Id, "on cluster", p.cluster)
	default:
		fmt.Fprintln(p.stdout, "Submitted batch job", answer.Id)
	}
	if err := p.stdout.Flush(); err != nil || !o.has("wait") {
		return err
	}
	return p.waitFor(ctx, answer.Id)
}

// submission builds the request from the script, the options and the state of this process.
func (p *process) submission(o *options, args []string) (*v1.SubmitJobRequest, error) {
	name, text, err := p.loadScript(o, args)
	if err != nil {
		return nil, err
	}
	dir, dirErr := syscall.Getwd() // without symbolic links, which a job may not see
	host, hostErr := os.Hostname()
	if err := cmp.Or(o.review(p.notice), errs.Wrap("find the current folder", dirErr), hostErr); err != nil {
		return nil, err
	}
	spec, env := p.jobSpec(o, dir), p.exported(o)
	spec.Name = cmp.Or(spec.Name, filepath.Base(name))
	env["SLURM_SUBMIT_DIR"], env["SLURM_SUBMIT_HOST"] = dir, host
	if delete(env, "SLURM_NTASKS_PER_NODE"); o.has("ntasks-per-node") {
		env["SLURM_NTASKS_PER_NODE"] = o.text("ntasks-per-node")
	}
	if delete(env, "SLURM_OPEN_MODE"); spec.Append {
		env["SLURM_OPEN_MODE"] = "a" // for srun
	}
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	script := &v1.JobScript{Text: text, Env: asBytes(env.list()), Umask: uint32(umask)}
	if len(args) > 0 {
		spec.Command, script.Args = absolute(dir, name), asBytes(args[1:])
	}
	return &v1.SubmitJobRequest{RequestId: rand.Text(), Spec: spec, Script: script, Hold: o.has("hold"), DryRun: o.has("test-only")}, o.err
}

// loadScript reads the script and its directives. The name is its path, or Slurm's job name for a script without one.
func (p *process) loadScript(o *options, args []string) (name string, text []byte, err error) {
	name, place, in := "sbatch", "standard input", p.stdin
	switch {
	case o.has("wrap") && len(args) > 0:
		return "", nil, invalid("script arguments are not permitted with --wrap").WithHint("put the whole command in quotes")
	case o.has("wrap"):
		return "wrap", []byte("#!/bin/sh\n" + o.text("wrap") + "\n"), nil
	case len(args) > 0:
		f, err := os.Open(args[0])
		if err != nil {
			if onPath, lookErr := exec.LookPath(args[0]); lookErr == nil {
				f, err = os.Open(onPath)
			}
		}
		if err != nil {
			return "", nil, err
		}
		defer f.Close()
		name, place, in = f.Name(), f.Name(), f
	}
	if text, err = p.readScript(place, in); err == nil {
		err = p.readDirectives(o, place, string(text))
	}
	if o.has("wrap") {
		o.fail("wrap", invalid("the option is for the command line only"))
	}
	return name, text, err
}

// waitFor waits until a job or array has ended, however long the cluster is away, and returns its highest exit code.
func (p *process) waitFor(ctx context.Context, id uint64) error {
	req := &v1.WaitForJobRequest{Id: id, Seconds: int32(patience / 2 / time.Second)}
	for pause := backoff(0); ; {
		var answer *v1.WaitForJobResponse
		start := time.Now()
		err := p.callOnce(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
			answer, err = c.Wait(ctx, req)
			return err
		})
		switch worst := answer.GetWorst(); {
		case err != nil && !transient(err):
			return err
		case worst != nil:
			if worst.State != job.Completed && worst.ExitCode == 0 {
				p.notice("job %d ended as %s: %s", worst.Id, worst.State, cmp.Or(worst.Message, worst.Reason))
			}
			return exitCode(job.WaitCode(worst))
		case time.Since(start) > time.Second:
			continue
		}
		if err := pause.wait(ctx); err != nil {
			return err
		}
	}
}

func absolute(dir, name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}

func asBytes(texts []string) (out [][]byte) {
	for _, text := range texts {
		out = append(out, []byte(text))
	}
	return out
}
