package tasks

import (
	"context"
	"errors"
	"sync"

	"github.com/runink/runink/pipeline/engine/shuffle"
)

// Chore is work for one particular process. Except for Delete, it is done between the stages.
type Chore struct {
	// CloseSteps closes the steps that the process's tasks have opened.
	CloseSteps bool `json:",omitempty"`
	// Outputs lists unpartitioned outputs that the process must copy From another.
	Outputs []shuffle.ID `json:",omitempty"`
	From    Peer         `json:",omitzero"`
	// Delete lists outputs that the process may delete.
	Delete []shuffle.ID `json:",omitempty"`
}

func (w *Worker) doChore(ctx context.Context, chore *Chore) *Response {
	err := w.store.Delete(chore.Delete)
	if chore.CloseSteps {
		w.memory.Lock() // waits for cancelled tasks
		err = errors.Join(err, w.steps.Close())
		if w.cfg.Models != nil {
			err = errors.Join(err, w.cfg.Models.Close())
		}
		w.memory.Unlock()
	}
	for i := 0; i < len(chore.Outputs) && err == nil; i++ {
		err = w.copyFrom(ctx, chore.From, chore.Outputs[i:i+1])
	}
	if err != nil {
		return &Response{Failure: failureOf(err, []Peer{chore.From})}
	}
	return &Response{}
}

// chore is a Chore for one process, and its outcome.
type chore struct {
	Chore
	member  *member
	err     error // the member did not respond
	failure *Failure
}

func (job *chore) succeeded() bool { return job.err == nil && job.failure == nil }

var errNoChores = errors.New("it has left the run")

// doChores does chores concurrently, and waits for them. No task may be running.
func (c *Coordinator) doChores(chores []*chore) {
	var calls sync.WaitGroup
	for _, job := range chores {
		if job.member.gone {
			job.err = errNoChores
			continue
		}
		calls.Go(func() {
			res, err := job.member.client.Run(c.ctx, &Request{Chore: &job.Chore}, func() {})
			if job.err = err; err == nil {
				job.failure = res.Failure
			}
		})
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	calls.Wait()
}
