package files

import (
	"context"
	"encoding/json"
	"io"
)

// NewManifestWriter starts the part of a staged sink that has only one writer. The records go to the sink's connector,
// and w receives the manifest. The caller must call Start before Append.
func NewManifestWriter(sink *StagedSink, w io.Writer, noDigest bool) (*PartWriter, error) {
	x, err := NewPartWriter(sink.Block, w, nil, noDigest)
	if err != nil {
		return nil, err
	}
	x.enc, x.fileWriter = sink.Encoder, &manifestWriter{sink: sink, part: x}
	return x, nil
}

// Start sets the context in which the writer of a staged sink calls its connector.
func (x *PartWriter) Start(ctx context.Context) {
	if m, ok := x.fileWriter.(*manifestWriter); ok {
		m.StagedWriter = m.sink.NewWriter(ctx, 0)
	}
}

// WriteManifest writes the receipts of a staged sink, one on each line.
func (x *PartWriter) WriteManifest(staged Staged, rows int64) error {
	x.rows, x.stagedBytes = rows, staged.Bytes
	lines := json.NewEncoder(writerFunc(x.write))
	for _, r := range staged.Receipts {
		if err := lines.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

// manifestWriter stages records, and writes their manifest when it is closed.
type manifestWriter struct {
	*StagedWriter
	sink *StagedSink
	part *PartWriter
}

// Close implements io.Closer.
func (m *manifestWriter) Close() error {
	staged, err := m.Finish(true)
	if err != nil {
		return err
	}
	return m.part.WriteManifest(staged, m.part.rows)
}

func (m *manifestWriter) discard() {
	if m.StagedWriter != nil {
		m.Discard()
	}
}
