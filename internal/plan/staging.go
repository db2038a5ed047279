package plan

import (
	"slices"
	"strings"
)

// Staging marks a batch sink whose connector receives the rows before the commit, from the processes that produce
// them. The sink's part then holds a manifest of receipts instead of rows, unless it KeepsCopy.
type Staging struct {
	// These are the fields of connector.Staging.
	MaxChunks      int   `json:"max_chunks"`
	MinChunkBytes  int64 `json:"min_chunk_bytes,omitempty"`
	PrefersPublish bool  `json:"prefers_publish,omitempty"`
	IgnoresOrder   bool  `json:"ignores_order,omitempty"`
	EqualChunks    bool  `json:"equal_chunks,omitempty"` // from version 6 on

	// KeepsCopy means that the part holds the rows, as if the sink were not staged. Only a run of tasks stages them too,
	// and writes the manifest to ManifestOutput. If that is missing or empty, the sink is published from the copy.
	KeepsCopy bool `json:"keeps_copy,omitempty"`
}

// ManifestOutput returns the name of the second output of a sink that KeepsCopy. CheckName rejects it for a block.
func ManifestOutput(sink string) string { return sink + "..manifest" }

// WithoutOptionalStaging returns a copy of the plan in which the sinks with PrefersPublish or KeepsCopy are not staged.
func (p *Plan) WithoutOptionalStaging() *Plan {
	out := *p
	out.Blocks = slices.Clone(p.Blocks)
	for i := range out.Blocks {
		if b := &out.Blocks[i]; b.KeepsCopy() || b.IsStaged() && b.Connector.Staging.PrefersPublish {
			b.Connector = new(*b.Connector)
			b.Connector.Staging = nil
		}
	}
	return &out
}

// FileNumber is the placeholder for the number of a file in the URI of a staged sink.
const FileNumber = "{#}"

// IsStaged reports whether the block is a sink with Staging.
func (b *Block) IsStaged() bool { return b.Connector != nil && b.Connector.Staging != nil }

// KeepsCopy reports whether the block is a sink with Staging.KeepsCopy.
func (b *Block) KeepsCopy() bool { return b.IsStaged() && b.Connector.Staging.KeepsCopy }

// IsOnlyStaged reports whether the block is a sink whose part holds a manifest instead of rows.
func (b *Block) IsOnlyStaged() bool { return b.IsStaged() && !b.KeepsCopy() }

// IgnoresOrder reports whether the block is a sink that keeps no trace of the order of its rows.
func (b *Block) IgnoresOrder() bool {
	return b.IsOnlyStaged() && b.HasIndependentFiles() && b.Connector.Staging.IgnoresOrder
}

// IsStagedTable reports whether the block is a staged sink whose connector names the files.
func (b *Block) IsStagedTable() bool { return b.IsStaged() && b.Connector.Staging.MaxChunks == 1 }

// HasIndependentFiles reports whether a staged sink's rows may be divided among any number of files. Each task then
// writes files of its own.
func (b *Block) HasIndependentFiles() bool {
	return b.IsStagedTable() || b.IsStaged() && strings.Contains(b.URI, FileNumber)
}
