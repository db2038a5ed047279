package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/jobcall"
)

func exitOfProgram(code, signal int32) error {
	if code := jobcall.Code(code, signal); code != 0 {
		return clibase.ProgramExit(code)
	}
	return nil
}

// jobRoute describes how a command connects to jobs.
type jobRoute struct {
	dial  jobcall.Dialer
	local bool
}

// routeToJobs chooses between the local agent's socket and the cluster API. It uses the socket if there is one and
// no context is specified. Root does not use the agent's default socket, which does not accept jobs from root, but
// can use the socket of `runink dev`.
func routeToJobs(c *cobra.Command) jobRoute {
	if socket := os.Getenv(plain.SocketVariable); socket != "" && flagOrEnv(c, "context", envContext) == "" {
		return jobRoute{jobcall.Local("unix:"+socket, nil), true}
	}
	if _, err := os.Stat(job.Socket); err == nil && flagOrEnv(c, "context", envContext) == "" && os.Geteuid() != 0 {
		return jobRoute{jobcall.Local("unix://"+job.Socket, nil), true}
	}
	return jobRoute{dial: func() (grpc.ClientConnInterface, func() error, error) {
		api, err := dialAPI(c)
		if err != nil {
			return nil, nil, err
		}
		return api, api.Close, nil
	}}
}

func parseJobID(c *cobra.Command, text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, badInput(c, "invalid job ID %q", text).WithHint("run `squeue -o %%A` to list job IDs")
	}
	return id, nil
}

func terminalVariables() []string { return []string{"TERM=" + cmp.Or(os.Getenv("TERM"), "dumb")} }

func stderrPrinter(c *cobra.Command) func(string) {
	return func(text string) { eprintLine(c, text) }
}

func newExecCmd() *cobra.Command {
	var node string
	var noTTY bool
	c := &cobra.Command{
		Use:   "exec JOB -- PROGRAM [ARGUMENT]...",
		Short: "Run a program inside one of your jobs",
		Long: `Run a program alongside the processes of a running job, with the job's working directory, environment
and limits. The program gets a terminal if standard input and output are terminals. The command exits
with the program's exit code, and killing the command also kills the program.`,
		Example: `  runink exec 42 -- bash
  runink exec 42 --node n3 -- ps -ef`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return badUsage(c, "expected JOB and PROGRAM")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			var terminal *os.File
			if !noTTY && clibase.IsTerminal(c.OutOrStdout()) {
				terminal = jobcall.Terminal(c.InOrStdin())
			}
			return execute(c, args[0], node, &v1.StepShape{CpusPerTask: 1}, &v1.StepLaunch{Args: cmdline.AsBytes(args[1:])}, terminal)
		},
	}
	addClientFlags(c)
	c.Flags().StringVar(&node, "node", "", "node to run on (default: the job's first node)")
	c.Flags().BoolVar(&noTTY, "no-tty", false, "do not allocate a terminal")
	return c
}

// execute runs one task in a job, on the given node or else on the job's first node.
func execute(c *cobra.Command, jobID, node string, shape *v1.StepShape, launch *v1.StepLaunch, terminal *os.File) (err error) {
	id, err := parseJobID(c, jobID)
	if err != nil {
		return err
	}
	shape.Tasks, shape.Nodes, shape.Overlap = 1, 1, true
	if node != "" {
		shape.NodeNames = []string{node}
	}
	route, open := routeToJobs(c), &v1.StepOpen{Job: id, Purpose: &v1.StepOpen_Step{Step: shape}}
	if route.local { // only a local agent can tell the job that this process has died
		open.Session = rand.Text()
	}
	call, _, err := jobcall.Open(c.Context(), route.dial, open, stderrPrinter(c))
	if err != nil {
		return err
	}
	defer call.Close()
	defer context.AfterFunc(c.Context(), call.Cancel)()
	launch.Outside, launch.Inherit = true, true
	if terminal != nil {
		launch.Terminal, launch.Env = jobcall.Size(terminal), cmdline.AsBytes(terminalVariables())
	}
	call.Send(&v1.StepInput{Message: &v1.StepInput_Launch{Launch: launch}})
	restore, err := call.ShareTerminal(terminal)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(restore(), err) }()
	go call.PassInput(jobcall.Read(c.InOrStdin(), func(err error) { stderrPrinter(c)(err.Error()) }))
	for {
		m, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, c.CommandPath(), "the job ended before the program finished")
		}
		if err == nil {
			err = showOutput(c, m)
		}
		switch end := m.GetTaskEnd(); {
		case err != nil:
			return err
		case end.GetError() != "":
			return badInput(c, "%s", end.Error).WithHint("specify a program that is available inside the job")
		case end != nil:
			return exitOfProgram(end.Code, end.Signal)
		}
	}
}

// showOutput writes the output of the user's own program unchanged, including control characters.
func showOutput(c *cobra.Command, m *v1.StepOutput) (err error) {
	switch m := m.Message.(type) {
	case *v1.StepOutput_Stdout:
		_, err = clibase.RawWriter(c.OutOrStdout()).Write(m.Stdout.Data)
	case *v1.StepOutput_Stderr:
		_, err = clibase.RawWriter(c.ErrOrStderr()).Write(m.Stderr.Data)
	case *v1.StepOutput_Notice:
		stderrPrinter(c)(m.Notice)
	}
	return err
}
