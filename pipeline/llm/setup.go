package llm

import (
	"context"
	"net"
)

// Variables that make a local run use a file of recorded answers. With ReplayVariable it sends no request. With
// RecordVariable it asks for the answers that the file lacks, and adds them.
const (
	ReplayVariable = "RUNINK_LLM_REPLAY"
	RecordVariable = "RUNINK_LLM_RECORD"
)

// Setup says where steps run.
type Setup struct {
	Secrets map[string]string // by path
	// Note tells the user something about a step: its totals, or what a provider said. It may be nil.
	Note func(block, text string)
	// Dial asks the node of a slice for a connection. It is nil in a local run.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Getenv gives a local run its providers and its cache; nil: os.Getenv.
	Getenv func(name string) string
	// State is the folder in which a local run keeps what its steps have spent in their periods. It may be empty.
	State string
	// TimeScale multiplies every pause and timeout; 0 is 1.
	TimeScale float64
}

// Session is the Models of one slice, or of one local run.
type Session interface {
	Models
	// Close notes the totals of each step. Call it after the last Ask has returned.
	Close() error
}
