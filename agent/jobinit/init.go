// Package jobinit implements a batch job's init process, which runs inside the job's sandbox as the job's user. It
// opens the output files, starts the script, reaps orphans, sends the same signals as Slurm, and reports the
// script's result to the node. It also starts the tasks of steps, and acts as the job's proxy for outbound
// connections. A multi-node job has an init process on each node, but only the first node runs the script.
//
// Security does not depend on this process: the keeper enforces the limits, and the kernel kills the job when this
// process exits.
//
// The init process on the first node grants CPUs and GPUs to steps, so steps need neither the agent nor the leader.
// A caller outside the job reaches the init process through the leader. The leader never dials a node, so the job's
// agent calls the leader back. Slurm commands inside a job reach the agent through the host's socket. They do not
// use an inherited descriptor, because it would be lost when the agent restarts or when a program closes its
// descriptors.
package jobinit

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job"
)

// Program returns the main function of the program that runs inside jobs under the given name, or nil if there is
// no such program. The function returns the exit code.
func Program(name string) func() int {
	return map[string]func() int{job.InitName: initMain, job.SSHServerName: sshMain, prologRunner: prologMain}[name]
}

func initMain() int {
	// Refuse to run unless this process is PID 1 of a sandbox. It signals every process that it can see, and outside
	// a sandbox that would include the user's other programs.
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, job.InitName+": this program can only be started by a node; use sbatch to submit a job")
		return 2
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) { // The job would inherit that, for example from a node that was started with nohup.
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	syscall.CloseOnExec(slicechan.FD)
	node := listen(slicechan.NewConn(os.NewFile(slicechan.FD, "node")))
	finalMsg := slicechan.JobUp{Seq: 1}
	if end, err := run(stop, node.messages); err != nil {
		finalMsg.Fail = &slicechan.Fail{Kind: errs.Invalid.String(), Message: err.Error(), Hint: errs.HintOf(err)}
	} else {
		finalMsg.Done = &slicechan.JobDone{Script: end}
	}
	if err := node.report(finalMsg); err != nil {
		fmt.Fprintln(os.Stderr, job.InitName+":", err)
		return 1
	}
	return 0
}

func run(stop <-chan os.Signal, messages <-chan slicechan.JobDown) (*slicechan.ScriptEnd, error) {
	f := os.NewFile(slicechan.FirstFD, "job")
	data, err := io.ReadAll(f)
	l := &v1.JobLaunch{}
	if err := errors.Join(err, f.Close(), json.Unmarshal(data, l)); err != nil {
		return nil, fmt.Errorf("read the job: %w", err)
	}
	// The agent sends Hello once the job's network is ready.
	for greeted := false; !greeted; {
		select {
		case d := <-messages:
			greeted = d.Hello != nil
		case <-stop:
			return &slicechan.ScriptEnd{Signal: int32(syscall.SIGTERM)}, nil
		}
	}
	s, err := newSupervisor(l, stop, messages)
	if err != nil {
		return nil, err
	}
	end, err := s.run()
	return &slicechan.ScriptEnd{Code: end.GetCode(), Signal: end.GetSignal(), TimedOut: end.GetTimedOut(), Ended: cmp.Or(s.workEnded, time.Now()).UnixNano()}, err
}

// agentChannel is the channel to the node's agent.
type agentChannel struct {
	conn     *slicechan.Conn
	messages chan slicechan.JobDown
	failed   chan error
}

// listen starts receiving the agent's messages for the lifetime of this process.
func listen(conn *slicechan.Conn) agentChannel {
	n := agentChannel{conn, make(chan slicechan.JobDown), make(chan error, 1)}
	go func() {
		for {
			var d slicechan.JobDown
			if err := conn.Recv(&d); err != nil {
				n.failed <- err
				return
			}
			n.messages <- d
		}
	}()
	return n
}

// report sends the final message, and resends it to each new agent until one acknowledges it.
func (n agentChannel) report(finalMsg slicechan.JobUp) error {
	err := n.conn.Send(finalMsg)
	for err == nil {
		select {
		case err = <-n.failed:
		case d := <-n.messages:
			if d.Ack == finalMsg.Seq {
				return nil
			}
			if d.Hello != nil {
				err = n.conn.Send(finalMsg)
			}
		}
	}
	return err
}
