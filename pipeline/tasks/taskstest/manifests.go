package taskstest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// Manifests keeps the manifests of the sinks that keep a copy, as the control plane does. A local run has no outputs for them.
type Manifests struct{ bySink sync.Map }

// Of returns the manifest of a sink. It is empty if the sink must be published from its copy.
func (m *Manifests) Of(sink string) []byte {
	content, _ := m.bySink.Load(sink)
	manifest, _ := content.([]byte)
	return manifest
}

// RunSlice makes one attempt of a slice on a cluster. The job's outputs receive nothing unless the attempt succeeds.
func (m *Manifests) RunSlice(ctx context.Context, c *Cluster, job engine.Job) (*engine.Outcome, error) {
	outputs, buffers := job.Outputs, map[string]*bytes.Buffer{}
	job.Outputs = map[string]io.Writer{}
	for name := range outputs {
		for _, output := range []string{name, plan.ManifestOutput(name)} {
			buffers[output] = &bytes.Buffer{}
			job.Outputs[output] = buffers[output]
		}
	}
	outcome, err := c.RunSlice(ctx, job)
	if err != nil {
		return nil, err
	}
	for name, w := range outputs {
		m.bySink.Store(name, buffers[plan.ManifestOutput(name)].Bytes())
		if _, err := buffers[name].WriteTo(w); err != nil {
			return nil, err
		}
	}
	outcome.Parts = slices.DeleteFunc(outcome.Parts, func(p files.Part) bool { return outputs[p.Block] == nil })
	return outcome, nil
}

// Unpack writes the part of a sink below dir, under the names that its URI gives the files.
func Unpack(ctx context.Context, sink *plan.Block, dir string, part io.Reader) error {
	_, name, _ := strings.Cut(sink.URI, "://")
	var to files.Sink = &files.FileSink{Path: filepath.Join(dir, name), Mode: files.ModeShared}
	if len(sink.Files) > 0 {
		to = &files.MultiFileSink{Dir: dir, Mode: files.ModeShared}
	}
	w, err := to.Stage(ctx, "copy")
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, part); err != nil {
		return errors.Join(err, to.Abort(ctx))
	}
	token, err := to.Prepare(ctx)
	if err != nil {
		return errors.Join(err, to.Abort(ctx))
	}
	return to.Commit(ctx, token)
}
