// Package jobinit is the first process of a batch job. It runs inside the job's sandbox as the job's user. It opens the
// output files, starts the script, reaps orphans, sends the signals that Slurm sends, and tells the node how the script ended.
// It also starts the tasks of steps, and is the job's proxy to the outside. A job on several nodes has one on each, and only
// the first runs the script.
//
// Nothing relies on it for safety: the keeper enforces the limits, and the kernel kills the job when this process exits.
//
// The one on the first node grants CPUs and GPUs to steps, so steps need neither agent nor leader. A caller outside the
// job reaches it through the leader, which the job's agent calls back, because the leader never dials a node. Slurm's
// commands in a job reach the agent by the host's socket and not by an inherited descriptor, which would survive
// neither a restart of the agent nor a program that closes its descriptors.
package jobinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slicechan"
)

// Main runs the job and returns the exit code of this process.
func Main() int {
	// Anywhere else, its signals to all processes would reach the user's other programs.
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, job.InitName+": only a node starts this program; submit a job with sbatch")
		return 2
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	syscall.CloseOnExec(slicechan.FD)
	node := listen(slicechan.NewConn(os.NewFile(slicechan.FD, "node")))
	last := slicechan.JobUp{Seq: 1}
	if end, err := run(stop, node.messages); err != nil {
		last.Fail = &slicechan.Fail{Kind: errs.Invalid.String(), Message: err.Error(), Hint: errs.HintOf(err)}
	} else {
		last.Done = &slicechan.JobDone{Script: end}
	}
	if err := node.report(last); err != nil {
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
	// The agent greets when the job's network is complete.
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
	return &slicechan.ScriptEnd{Code: end.GetCode(), Signal: end.GetSignal(), TimedOut: end.GetTimedOut()}, err
}

// node is the channel to the node's agent.
type node struct {
	conn     *slicechan.Conn
	messages chan slicechan.JobDown
	failed   chan error
}

// listen receives the agent's messages for as long as this process lives.
func listen(conn *slicechan.Conn) node {
	n := node{conn, make(chan slicechan.JobDown), make(chan error, 1)}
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

// report sends the last message until an agent has acknowledged it.
func (n node) report(last slicechan.JobUp) error {
	err := n.conn.Send(last)
	for err == nil {
		select {
		case err = <-n.failed:
		case d := <-n.messages:
			if d.Ack == last.Seq {
				return nil
			}
			if d.Hello != nil {
				err = n.conn.Send(last)
			}
		}
	}
	return err
}
