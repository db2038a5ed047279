package job

import (
	"errors"
	"io"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// ConfirmEvery is after how many outputs of a session the caller confirms them. The job waits for that.
const ConfirmEvery = 16

// Pass sends what recv returns until either fails. The end of the stream is no error. Neither is io.EOF from send,
// after which the reader of that stream learns why it ended.
func Pass[M any](recv func() (M, error), send func(M) error) error {
	for {
		m, err := recv()
		if err == nil {
			err = send(m)
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Caller is the caller's side of a call of StepService.Open.
type Caller interface {
	Recv() (*v1.StepInput, error)
	Send(*v1.StepOutput) error
}

// Callee is the job's side.
type Callee interface {
	Send(*v1.StepInput) error
	Recv() (*v1.StepOutput, error)
}

// Relay passes the first message on, and then calls Join.
func Relay(first *v1.StepInput, caller Caller, callee Callee, gone func()) error {
	if err := callee.Send(first); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return Join(caller, callee, gone)
}

// Join passes messages in both directions until the job ends the call. When the caller's input fails, a goroutine calls
// gone, which must end the job's stream. That may happen after Join has returned.
func Join(caller Caller, callee Callee, gone func()) error {
	go func() {
		if Pass(caller.Recv, callee.Send) != nil {
			gone()
		}
	}()
	return Pass(callee.Recv, caller.Send)
}

// Opening returns the first message of a call of StepService.Open.
func Opening(recv func() (*v1.StepInput, error)) (*v1.StepInput, error) {
	first, err := recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if first.GetOpen().GetPurpose() == nil {
		return nil, errs.E(errs.Invalid, "", "the first message does not say what the call is for").WithField("open")
	}
	return first, nil
}

// NodesOf returns the node of each task of a step.
func NodesOf(g *v1.StepGrant) (nodes []string) {
	for _, t := range g.Tasks {
		nodes = append(nodes, t.Node)
	}
	return nodes
}
