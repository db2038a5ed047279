package stats

import (
	"context"
	"io"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
)

// NewSampled is like New, for a connector's source. It uses the sample that gave the source its columns, so it costs no
// further request.
func NewSampled(ctx context.Context, b plan.Block, schema plan.Schema, sample *connect.KeptSample, rows float64) *Source {
	var names []string
	byName := map[string]*connect.KeptFile{}
	for i, f := range sample.Files {
		names, byName[f.Name] = append(names, f.Name), &sample.Files[i]
	}
	s := New(ctx, b, schema, "", names, rows)
	var examined int64
	for _, f := range s.files {
		f.kept = byName[f.path]
		examined += f.kept.Size
	}
	s.scale = float64(sample.SourceBytes) / float64(max(examined, 1))
	return s
}

// keptSource is a files.Source with one sampled file.
type keptSource struct{ *connect.KeptFile }

// Splits implements files.Source.
func (k keptSource) Splits(context.Context) ([]files.Split, error) {
	return []files.Split{{Size: -1, Name: k.Name, Path: k.Name}}, nil
}

// Open implements files.Source.
func (k keptSource) Open(context.Context, files.Split, int64) (files.Reader, error) {
	return keptReader{io.NewSectionReader(k.Data, 0, k.Size)}, nil
}

type keptReader struct{ io.Reader }

// Verify implements files.Reader.
func (keptReader) Verify() error { return nil }

// Close implements files.Reader.
func (keptReader) Close() error { return nil }
