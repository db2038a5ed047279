package slicechan

// MaxTimedBlocks bounds Times.Blocks, so that the times of a long pipeline do not fill a packet.
const MaxTimedBlocks = 100

// Times are what a slice measures for its run's trace, in nanoseconds since the Unix epoch.
type Times struct {
	FirstRow int64       `json:"first_row"` // the first batch of rows was finished
	Blocks   []BlockTime `json:"blocks"`
}

// BlockTime reaches from the start of a block's first batch to the end of its last.
type BlockTime struct {
	Block string `json:"block"`
	Began int64  `json:"began"`
	Ended int64  `json:"ended"`
}
