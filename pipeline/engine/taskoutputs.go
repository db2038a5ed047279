package engine

import (
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// Manifest is what the winning tasks have staged for a sink.
type Manifest struct {
	files.Staged
	Rows int64
}

// WriteOutputs writes the parts of a slice that has run as tasks. manifests has an entry for each staged sink, and
// joined has the results of the TaskStores of each output, both by block. open returns the ChannelPart of such an output,
// and the ChannelOutput of any other, in the order of the stages and tasks.
func WriteOutputs(ctx context.Context, job Job, open func(Channel) *shuffle.Reader, manifests map[int]Manifest, joined map[int][]files.Part) (parts []files.Part, _ error) {
	r, _, err := prepare(job, nil)
	if err != nil {
		return nil, err
	}
	for _, b := range r.g.blocks {
		if !b.Kind.Output() {
			continue
		}
		written := make([]files.Part, 1)
		switch {
		case joined[b.Number] != nil:
			written, err = joined[b.Number], r.copyPart(b, open(ChannelPart.Of(b.Number)))
		case b.IsOnlyStaged():
			written[0], err = r.writeManifest(b.Name, manifests[b.Number])
		default:
			written[0], err = r.writeRecords(ctx, b, open(ChannelOutput.Of(b.Number)))
		}
		if err == nil && b.KeepsCopy() {
			var manifest files.Part
			manifest, err = r.writeManifest(plan.ManifestOutput(b.Name), manifests[b.Number])
			written = append(slices.Clip(written), manifest)
		}
		if err != nil {
			return nil, r.blockError(b, err)
		}
		parts = append(parts, written...)
	}
	return parts, nil
}

// copyPart leaves the output empty if Job.Parts has taken the parts.
func (r *Run) copyPart(b *block, from *shuffle.Reader) error {
	w := r.job.Outputs[b.Name]
	if w == nil {
		return errMissingIO("output", b.Name)
	}
	return eachBlock(from, func(data []byte) error {
		if _, err := w.Write(data); err != nil {
			return files.WrapError("write "+b.Name, err)
		}
		return nil
	})
}

func (r *Run) writeManifest(output string, m Manifest) (files.Part, error) {
	w := r.job.Outputs[output]
	if w == nil {
		return files.Part{}, errMissingIO("output", output)
	}
	part, err := files.NewPartWriter(&plan.Block{Name: output}, w, nil, r.job.NoDigests)
	if err != nil {
		return files.Part{}, err
	}
	err = part.WriteManifest(m.Staged, m.Rows)
	return part.Part(), err
}

func (r *Run) writeRecords(ctx context.Context, b *block, from *shuffle.Reader) (files.Part, error) {
	x, err := r.makeExit(exitSpec{block: b})
	if err != nil {
		return files.Part{}, err
	}
	file := x.(*fileExit)
	err = eachBlock(from, func(data []byte) error { return file.Append(splitOutputBlock(data)) })
	if err == nil {
		err = file.EndContext(ctx)
	}
	if err != nil {
		file.Discard()
		return files.Part{}, err
	}
	return file.Part(), nil
}
