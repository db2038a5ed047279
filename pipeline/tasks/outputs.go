package tasks

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// encodeOutputs runs the stages that the outputs need. Those of one output can repeat tasks that have produced the
// records of another. Storing comes last, so that few parts are stored in vain.
func (c *Coordinator) encodeOutputs() error {
	for {
		if err := c.writeStagedSinks(); err != nil {
			return err
		}
		unencoded := slices.IndexFunc(c.stored, func(out *storedOutput) bool { return out.encoded == nil && !c.isCollected(out) })
		unstored := slices.IndexFunc(c.stored, func(out *storedOutput) bool { return out.encoded != nil && out.store == nil })
		var err error
		switch {
		case unencoded >= 0:
			err = c.encodeOutput(c.stored[unencoded])
		case unstored >= 0:
			err = c.storeOutput(c.stored[unstored])
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// writeOutputs has each home write the outputs of its slice, and returns the parts of the coordinator's own.
func (c *Coordinator) writeOutputs(ctx context.Context) (own []files.Part, _ error) {
	for _, sl := range c.slices {
		began := time.Now()
		parts, err := c.writeOutputsOf(ctx, sl)
		if err != nil {
			return nil, err
		}
		own = append(own, parts...)
		c.mu.Lock()
		sl.home.work.BusyMicros += time.Since(began).Microseconds()
		c.mu.Unlock()
	}
	return own, nil
}

func (c *Coordinator) writeOutputsOf(ctx context.Context, sl *planSlice) (own []files.Part, _ error) {
	if sl.home == c.self {
		return c.local.write(ctx, c.outputsOf(sl))
	}
	failure, err := sl.home.client.WriteOutputs(ctx, c.outputsOf(sl))
	if err != nil {
		return nil, errHomeLost(sl.home, err)
	}
	if failure != nil {
		return nil, failure.err("")
	}
	return nil, nil
}

func (c *Coordinator) outputsOf(sl *planSlice) *Outputs {
	outputs := &Outputs{
		Files: map[engine.Channel][]shuffle.ID{}, Manifests: map[int]engine.Manifest{}, Joined: map[int][]files.Part{},
		SourceBytes: sl.division.SourceBytes,
	}
	for _, sink := range c.sinks {
		if sink.slice != sl {
			continue
		}
		m := c.manifestOf(sink)
		if m.Failure != "" {
			c.cfg.Log.Warn("a sink could not be staged, and will be published from its copy", "sink", sink.Name, "error", m.Failure)
		}
		outputs.Manifests[sink.Block] = m
	}
	for _, out := range c.stored {
		if out.slice != sl {
			continue
		}
		content := c.recordsOf(out)
		if out.store != nil {
			outputs.Joined[out.Block] = c.partsOf(out)
			content = out.store.all(engine.ChannelPart.Of(out.Block))
		}
		for id, file := range c.filesOf(content) {
			outputs.Files[file.channel] = append(outputs.Files[file.channel], id)
		}
	}
	return outputs
}

// filesOf yields the outputs of a dataset that are not empty.
func (c *Coordinator) filesOf(d dataset) iter.Seq2[shuffle.ID, *output] {
	return func(yield func(shuffle.ID, *output) bool) {
		for _, p := range d {
			for i := p.From; i < p.To; i++ {
				out := c.stages[p.Stage].tasks[i].output(p.Channel)
				if out != nil && !yield(shuffle.ID{Stage: int32(p.Stage), Task: int32(i), Attempt: out.attempt, Channel: int32(p.Channel)}, out) {
					return
				}
			}
		}
	}
}

func (w *Worker) write(ctx context.Context, outputs *Outputs) ([]files.Part, error) {
	job := w.cfg.Job
	job.SourceBytes = outputs.SourceBytes
	return engine.WriteOutputs(ctx, job, func(channel engine.Channel) *shuffle.Reader {
		refs := make([]shuffle.Ref, len(outputs.Files[channel]))
		for i, id := range outputs.Files[channel] {
			refs[i].ID = id
		}
		holder := w.cfg.Coordinator
		if channel.Kind() == engine.ChannelPart {
			holder = w.cfg.Self
		}
		return shuffle.NewReader(ctx, w.fetchFrom(holder), refs, 0)
	}, outputs.Manifests, outputs.Joined)
}

// written is the result of WriteOutputs.
type written []files.Part

// WriteOutputs implements Client.
func (w *Worker) WriteOutputs(ctx context.Context, outputs *Outputs) (*Failure, error) {
	if err := w.enter(); err != nil {
		return nil, err
	}
	defer w.running.Done()
	parts, err := w.write(ctx, outputs)
	if err != nil {
		return failureOf(err, []Peer{w.cfg.Coordinator}), nil
	}
	select {
	case w.written <- parts:
		return nil, nil
	default:
		return nil, errs.E(errs.Internal, "write outputs", "they have been written already")
	}
}

// AwaitOutputs is for the home of a slice other than the coordinator's. It waits until the slice's outputs have been
// written, which is the home's last work. The outcome has no counts, because the coordinator reports them.
func (w *Worker) AwaitOutputs(ctx context.Context) (*engine.Outcome, error) {
	select {
	case parts := <-w.written:
		return &engine.Outcome{Parts: parts}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
