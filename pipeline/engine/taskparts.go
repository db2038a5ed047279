package engine

import (
	"context"
	"io"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// Tasks write the records of an output whose part holds rows to ChannelOutput. If they are many, further tasks encode them
// as fragments, and each TaskStore concatenates a range of those into a part.

// StoredOutputInfo describes an output of a slice whose part holds its rows.
type StoredOutputInfo struct {
	StepInfo
	// IsPlain is true if the records need no further encoding, and HasSegments if several tasks can encode one file.
	IsPlain, HasSegments bool
	HasManyFiles         bool
	// HasManyParts is true if readers accept a sequence of parts, each of which is a complete file.
	HasManyParts bool
	// SharesEncoding is the result of files.Output.SharesEncoding.
	SharesEncoding bool
}

// StoredOutputs returns the outputs of the slice whose parts hold their rows.
func (d *Division) StoredOutputs() (outputs []StoredOutputInfo, _ error) {
	for _, b := range d.run.g.blocks {
		if !b.Kind.Output() || b.IsOnlyStaged() {
			continue
		}
		out, err := d.run.outputOf(b)
		if err != nil {
			return nil, d.run.blockError(b, err)
		}
		outputs = append(outputs, StoredOutputInfo{
			StepInfo: stepInfo(b), IsPlain: out.IsPlain(), HasSegments: out.HasSegments(), HasManyFiles: len(b.Files) > 0,
			HasManyParts: !b.NeedsSingleWriter() || b.ManagedTable() != "", SharesEncoding: out.SharesEncoding(),
		})
	}
	return outputs, nil
}

// runPartTask runs a TaskBucket, a TaskFiles, a TaskSegments or a TaskStore.
func (t *taskRun) runPartTask(ctx context.Context, b *block) error {
	out, err := t.outputOf(b)
	if err != nil {
		return err
	}
	fragments := t.byteSink(ChannelFragments.Of(b.Number))
	return t.runBetweenStages(b, func(*countDelta) error {
		switch t.Kind {
		case TaskBucket:
			return t.readBytes(t.bucketRecords(b, &out, t.Partitions))
		case TaskSegments:
			return t.encodeFragments(out.EncodeSegments(fragments))
		case TaskFiles:
			w, err := out.EncodeFiles(fragments)
			if err != nil {
				return err
			}
			return t.encodeFragments(w)
		}
		part, err := t.storePart(ctx, b, &out)
		t.setSinkResult(b, SinkResult{Part: &part})
		return err
	})
}

// byteSink returns a function that writes blocks to a channel that has one partition.
func (t *taskRun) byteSink(c Channel) func([]byte) error {
	to := t.appender(c)
	return func(data []byte) error { return to(0, data, shuffle.Size{Bytes: int64(len(data))}) }
}

// readBytes passes the records or fragments in Task.Channel to add.
func (t *taskRun) readBytes(add func([]byte) error) error {
	from, err := t.open(t.Channel)
	if err != nil {
		return err
	}
	return eachBlock(from, func(data []byte) error {
		if t.Channel.Kind() == ChannelOutput {
			data, _ = splitOutputBlock(data)
		}
		return add(data)
	})
}

func (t *taskRun) encodeFragments(w files.FragmentWriter) error {
	err := t.readBytes(func(records []byte) error {
		_, err := w.Write(records)
		return err
	})
	if err != nil {
		w.Discard()
		return err
	}
	return w.End()
}

// StoresParts reports whether a TaskStore passes its part to Job.Parts.
func (j *Job) StoresParts() bool { return j.Parts != nil && j.Parts.Accepts() }

// storePart passes the part to Job.Parts. A task with an Epoch writes ChannelPart if that is not possible.
func (t *taskRun) storePart(ctx context.Context, b *block, out *files.Output) (files.Part, error) {
	if t.Epoch != 0 && !t.job.StoresParts() {
		w := files.NewBlockWriter(t.byteSink(ChannelPart.Of(b.Number)))
		t.flushes = append(t.flushes, w.Flush)
		return out.Join(w, t.job.NoDigests, t.readBytes)
	}
	// The input is read twice, because the store needs the digest first.
	part, err := out.Join(io.Discard, false, t.readBytes)
	if err != nil {
		return part, err
	}
	part.IsHeld = true
	return part, t.job.Parts.Store(ctx, part, func(w io.Writer) error {
		_, err := out.Join(w, true, t.readBytes)
		return err
	})
}
