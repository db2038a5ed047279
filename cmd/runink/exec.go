package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/plain"
	"github.com/runink/runink/internal/slurm/jobcall"
)

// programExit ends the command with the exit code of a user's program, and without a message.
type programExit int

func (c programExit) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

func exitOfProgram(code, signal int32) error {
	if code := jobcall.Code(code, signal); code != 0 {
		return programExit(code)
	}
	return nil
}

// jobWay is how a command reaches jobs.
type jobWay struct {
	dial  jobcall.Dialer
	local bool
}

// wayToJobs uses the agent's socket on a host that has one, unless a context is named. Root has no jobs there,
// but it has at the socket of `runink dev`.
func wayToJobs(c *cobra.Command) jobWay {
	if socket := os.Getenv(plain.SocketVariable); socket != "" && flagOrEnv(c, "context", envContext) == "" {
		return jobWay{jobcall.Local("unix:"+socket, nil), true}
	}
	if _, err := os.Stat(job.Socket); err == nil && flagOrEnv(c, "context", envContext) == "" && os.Geteuid() != 0 {
		return jobWay{jobcall.Local("unix://"+job.Socket, nil), true}
	}
	return jobWay{dial: func() (grpc.ClientConnInterface, func() error, error) {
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
		return 0, errs.E(errs.Invalid, c.CommandPath(), "%q is not the number of a job", text).WithHint("`squeue -o %%A` lists the numbers")
	}
	return id, nil
}

func terminalVariables() []string { return []string{"TERM=" + cmp.Or(os.Getenv("TERM"), "dumb")} }

func noticeTo(c *cobra.Command) func(string) {
	return func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
}

func newExecCmd() *cobra.Command {
	var node string
	var plain bool
	c := &cobra.Command{
		Use:   "exec JOB -- PROGRAM [ARGUMENT]...",
		Short: "Run a program inside a job of yours",
		Long: `Exec starts a program beside the processes of a running job, with the job's folder, environment
and limits. It gets a terminal if standard input and output are one. Exec exits with the program's
code, and the program is killed when exec is.`,
		Example: `  runink exec 42 -- bash
  runink exec 42 --node n3 -- ps -ef`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return badUsage(c, "it takes a JOB and a PROGRAM")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			id, err := parseJobID(c, args[0])
			if err != nil {
				return err
			}
			shape := &v1.StepShape{Tasks: 1, Nodes: 1, CpusPerTask: 1, Overlap: true}
			if node != "" {
				shape.NodeNames = []string{node}
			}
			way, open := wayToJobs(c), &v1.StepOpen{Job: id, Purpose: &v1.StepOpen_Step{Step: shape}}
			if way.local { // only an agent can tell the job that this process has died
				open.Session = rand.Text()
			}
			call, _, err := jobcall.Open(c.Context(), way.dial, open, noticeTo(c))
			if err != nil {
				return err
			}
			defer call.Close()
			defer context.AfterFunc(c.Context(), call.Cancel)()
			var terminal *os.File
			if !plain && isTerminal(c.OutOrStdout()) {
				terminal = jobcall.Terminal(c.InOrStdin())
			}
			return execute(c, call, args[1:], terminal)
		},
	}
	addClientFlags(c)
	c.Flags().StringVar(&node, "node", "", "node of the job to run on (default: its first)")
	c.Flags().BoolVar(&plain, "no-tty", false, "give the program no terminal")
	return c
}

func execute(c *cobra.Command, call *jobcall.Call, args []string, terminal *os.File) (err error) {
	launch := &v1.StepLaunch{Args: asBytes(args), Outside: true, Inherit: true}
	if terminal != nil {
		launch.Terminal, launch.Env = jobcall.Size(terminal), asBytes(terminalVariables())
	}
	call.Send(&v1.StepInput{Message: &v1.StepInput_Launch{Launch: launch}})
	restore, err := call.ShareTerminal(terminal)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(restore(), err) }()
	go call.PassInput(jobcall.Read(c.InOrStdin(), func(err error) { noticeTo(c)(err.Error()) }))
	for {
		m, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, c.CommandPath(), "the job has ended before the program")
		}
		if err == nil {
			err = showOutput(c, m)
		}
		switch end := m.GetTaskEnd(); {
		case err != nil:
			return err
		case end.GetError() != "":
			return errs.E(errs.Invalid, c.CommandPath(), "%s", end.Error).WithHint("name a program that the job sees")
		case end != nil:
			return exitOfProgram(end.Code, end.Signal)
		}
	}
}

// showOutput writes what the user's own program wrote, with its control characters.
func showOutput(c *cobra.Command, m *v1.StepOutput) (err error) {
	switch m := m.Message.(type) {
	case *v1.StepOutput_Stdout:
		_, err = unguarded(c.OutOrStdout()).Write(m.Stdout.Data)
	case *v1.StepOutput_Stderr:
		_, err = unguarded(c.ErrOrStderr()).Write(m.Stderr.Data)
	case *v1.StepOutput_Notice:
		noticeTo(c)(m.Notice)
	}
	return err
}
