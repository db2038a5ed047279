// Package slurm implements Slurm's user commands on top of JobService, with the options, output and exit codes of
// Slurm 22.05 or 24.11; see release.
//
// No option is ignored silently: each one is supported, ignored with a notice, or rejected by name. The commands
// hold no credentials, because the host's agent identifies the user on the local socket.
package slurm

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// process holds the environment in which a command runs.
type process struct {
	*cmdline.Process
	uid          int
	stepsAddress string // address of the init process of the enclosing job; empty outside a job

	rawStdout io.Writer // unbuffered and unescaped, for the output of the user's own programs
	rawStderr io.Writer

	awaited     awaitedJobs // set by loadAwaited
	releaseName string      // set by loadRelease

	api v1.JobServiceClient // replaces the agent's socket in a Client
}

type options = cmdline.Options

// command describes one Slurm command.
type command struct {
	usage   string
	options cmdline.Syntax
	kind    cmdline.Kind
	run     func(p *process, ctx context.Context, o *options, args []string) error
}

func commands() map[string]command {
	return map[string]command{
		"sacct": sacctCommand(), "sbatch": sbatchCommand(), "scancel": scancelCommand(), "scontrol": scontrolCommand(),
		"sinfo": sinfoCommand(), "squeue": squeueCommand(), "srun": srunCommand(), "salloc": sallocCommand(),
		"sacctmgr": sacctmgrCommand(), "sprio": sprioCommand(), "sshare": sshareCommand(), "sstat": sstatCommand(), "seff": seffCommand(),
		"sbcast": sbcastCommand(), "sdiag": sdiagCommand(), "sreport": sreportCommand(), "scrontab": scrontabCommand(),
	}
}

// Main runs the named command, which is one of job.Commands, and returns its exit code.
func Main(name string, args []string, stdout, stderr io.Writer) int {
	p := &process{Process: cmdline.NewProcess(name, stdout, stderr), uid: os.Geteuid(), stepsAddress: localStepsAddress(), rawStdout: os.Stdout, rawStderr: os.Stderr}
	return p.main(context.Background(), args)
}

func (p *process) main(ctx context.Context, args []string) int {
	c, ok := commands()[p.Name]
	if !ok {
		p.Report(cmdline.Unsupported("the command " + p.Name).WithHint("submit jobs with sbatch, and inspect them with squeue and sacct"))
		return 1
	}
	run := func(_ *cmdline.Process, ctx context.Context, o *options, args []string) error {
		return c.run(p, ctx, o, args)
	}
	return p.runOrForward(ctx, cmdline.Command{Usage: c.usage, Options: c.options, Kind: c.kind, Run: run}, args)
}

func sbatchCommand() command {
	c := cmdline.Sbatch()
	run := func(p *process, ctx context.Context, o *options, args []string) error {
		return c.Run(p.Process, ctx, o, args)
	}
	return command{usage: c.Usage, options: c.Options, kind: c.Kind, run: run}
}

// jobSpec builds a job spec from the options of srun or salloc. It records an invalid value in o.Err.
func (p *process) jobSpec(o *options, dir string) *v1.JobSpec {
	plainSpec, spec := p.JobSpec(o, dir), &v1.JobSpec{}
	text, err := json.Marshal(plainSpec)
	o.Err = cmp.Or(o.Err, err, protojson.Unmarshal(text, spec))
	// Copy the paths directly, because JSON encoding corrupts those that are not valid UTF-8.
	spec.WorkDir, spec.Container = plainSpec.WorkDir, plainSpec.Container
	return spec
}

func rejectArguments(args []string) error {
	if len(args) > 0 {
		return cmdline.Invalid("unexpected argument %q", args[0]).WithHint("use --help to list the options")
	}
	return nil
}
