package telemetry

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/slice/keeper"
)

// Node is the part of the agent that telemetry uses. See workload.Node.
type Node interface {
	Name() string
	API() grpc.ClientConnInterface
	Scaled(time.Duration) time.Duration
}

// Attempt identifies the source of a log or of metrics. See workload.Attempt.
type Attempt interface {
	ID() string
	Key() (run, slice string, epoch uint64)
	Log() *slog.Logger
}

// Keeper is the part of keeper.Client that metrics use.
type Keeper interface {
	Capabilities(context.Context) (*keeper.Capabilities, error)
	List(context.Context) ([]keeper.Slice, error)
}
