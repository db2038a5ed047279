package llm

import (
	"context"
	"net"

	"github.com/runink/runink/internal/retry"
)

// These environment variables point a local run at a file of recorded answers. With ReplayVariable, the run sends no
// requests. With RecordVariable, it requests the answers that are missing from the file and adds them.
const (
	ReplayVariable = "RUNINK_LLM_REPLAY"
	RecordVariable = "RUNINK_LLM_RECORD"
)

// Setup describes the environment in which steps run.
type Setup struct {
	Secrets map[string]string // keyed by path
	// Note shows the user a message about a step, such as its totals or a provider's error message. It may be nil.
	Note func(block, text string)
	// Dial requests a connection from the slice's node. It is nil in a local run.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Getenv supplies the provider and cache settings of a local run. If nil, os.Getenv is used.
	Getenv func(name string) string
	// StateDir is the directory in which a local run records each step's spending in the current budget period. It may
	// be empty.
	StateDir string
	// TimeScale multiplies every delay and timeout. Zero means 1.
	TimeScale retry.Scale
}

// Session implements Models for one slice or one local run.
type Session interface {
	Models
	// Close reports each step's totals through Setup.Note. No Ask may be running. A worker may use its steps
	// again afterwards.
	Close() error
}
