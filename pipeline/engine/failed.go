package engine

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// The outputs of a failed run are discarded, except for its dead letters, which often explain the failure.

func (r *Run) isDeadLetterExit(i int) bool { return r.exitBlock(i).Kind == plan.KindDLQ }

// keepFailedChunk commits the counts and the dead letters of the chunk that has failed a stage.
func (r *Run) keepFailedChunk(ctx context.Context, res *chunkResult) (err error) {
	for i, used := range res.used {
		if used && r.isDeadLetterExit(i) {
			err = errs.Join(err, r.exits[i].commit(ctx, res.slots[i]))
		}
	}
	r.counts.add(res.deltas, res.reasons, res.began)
	return err
}

// DeadLetters returns the parts of the slice's dlq blocks. Unlike its other outputs, they are valid after Run has failed.
func (r *Run) DeadLetters() (parts []files.Part) {
	for i, x := range r.exits {
		if f, ok := x.(*fileExit); ok && r.isDeadLetterExit(i) {
			parts = append(parts, f.Part())
		}
	}
	return parts
}

// flushDeadLetters is called instead of taskRun.flushes if a row has failed the task.
func (t *taskRun) flushDeadLetters() (err error) {
	for i, x := range t.exits {
		if out, ok := x.(*outputExit); ok && t.isDeadLetterExit(i) {
			err = errs.Join(err, out.flush())
		}
	}
	return err
}

// WriteDeadLetters is like WriteOutputs for a run that has failed. open returns the ChannelOutput of a dlq.
func WriteDeadLetters(job Job, open func(block string) *shuffle.Reader) (parts []files.Part, _ error) {
	for _, b := range job.Plan.Blocks {
		if b.Kind != plan.KindDLQ || job.Outputs[b.Name] == nil {
			continue
		}
		w, err := files.NewPartWriter(&b, job.Outputs[b.Name], nil, job.NoDigests)
		if err == nil {
			err = eachBlock(open(b.Name), func(data []byte) error { return w.Append(splitOutputBlock(data)) })
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, w.Part())
	}
	return parts, nil
}
