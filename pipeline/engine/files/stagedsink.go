package files

// StagedSink is a sink with plan.Staging, and the resources for writing it.
type StagedSink struct {
	Output
	Stage StageFunc
	// Memory is the budget of the slice or task. The sizes of the buffers follow from it.
	Memory int64
}

const (
	maxBatchBytes = 32 << 20
	// A table's file is one chunk, so both the engine and the connector hold it in memory.
	minTableFileBytes = 8 << 20
	maxTableFileBytes = 32 << 20
	numberedFileBytes = 128 << 20
)

// batchBytes returns the size from which a batch of chunks is sent.
func (s *StagedSink) batchBytes() int64 {
	return min(max(s.Memory/16, s.Block.Connector.Staging.MinChunkBytes), maxBatchBytes)
}

// fileBytes returns the size from which a sink with independent files starts the next one.
func (s *StagedSink) fileBytes() int64 {
	if s.Block.IsStagedTable() {
		return min(max(s.Memory/8, minTableFileBytes), maxTableFileBytes)
	}
	return numberedFileBytes
}

// SharesEncoding reports whether an output is a sink whose copy is made from the bytes that it stages, so that its rows
// are encoded only once. The copy of a table is one file instead of many, and plain records need no encoding.
func (s *Output) SharesEncoding() bool {
	return s.Block.KeepsCopy() && !s.Block.IsStagedTable() && !s.IsPlain()
}
