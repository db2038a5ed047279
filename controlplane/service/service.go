// Package service defines the interface between the API server and the services in controlplane/services: how a
// service declares itself, who may call it, and which parts of its replica it may use.
//
// The API server authenticates, routes, authorizes and validates each call before a handler sees it.
// docs/develop/adding-services.md shows how to add a service.
package service

import (
	"context"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
)

// Definition describes a service to the API server.
type Definition struct {
	// Desc and REST are generated from the service's .proto and rest.yaml. REST is nil if the service has no
	// rest.yaml.
	Desc *grpc.ServiceDesc
	REST func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error
	// Rules are the service's rows in the authorization table, keyed by full method name. A method without a row is
	// denied.
	Rules map[string]Rule
	// New returns the implementation of Desc for one replica. It may also implement Leader.
	New func(*Host, *runs.Manager) any

	// The remaining fields are optional hooks. They run inside Barn's state machine and must be deterministic.
	// "Entry" below means the Raft log entry that is being applied.

	// Commands registers the handlers of the service's commands.
	Commands func(*barn.Registry)
	// RunCommands is like Commands, for a service whose commands also change runs.
	RunCommands func(*barn.Registry, lifecycle.Control)
	// ProgramChanged is called in each entry that changes the run of a program (a batch job, as opposed to a
	// pipeline).
	ProgramChanged func(*barn.Tx, *lifecycle.ProgramStatus) error
	// SliceEnded is called in the entry that ends an attempt of a pipeline's slice, from state version 3 on.
	SliceEnded func(*barn.Tx, *lifecycle.EndedSlice) error
	// JobsDecided is called in the entry in which a pipeline run resolves a dependency of the given jobs.
	JobsDecided func(tx *barn.Tx, now time.Time, jobs []uint64) error
	// HerdInUse returns the reasons why a herd cannot be deleted.
	HerdInUse func(tx *barn.Tx, herd string) []string
	// HerdDeleted is called in the entry that deletes a herd, from state version 2 on. From version 3 on, it is also
	// called before a herd is created, to remove anything that an older release left behind.
	HerdDeleted func(tx *barn.Tx, m barn.Meta, herd string) error
	// FromBackup edits every backup before it replaces the state, including a backup from which a cluster is
	// bootstrapped. It also edits the state of a replica from which the cluster is recovered.
	FromBackup func(backup *barn.Tx) error
	// Recovering follows FromBackup if the current state is lost, from state version 5 on.
	Recovering func(*barn.Tx) error
	// Restoring edits a backup that is being restored into the running cluster, in order to preserve parts of the
	// current state.
	Restoring func(backup *barn.Tx, now barn.View)
	// RunCommitted is called in the entry that commits the outputs of a run or of a checkpoint, from state version 2 on.
	RunCommitted func(*barn.Tx, barn.Meta, *model.Spec, []model.Output) error
	// RunFailed is called in the entry in which a run fails.
	RunFailed func(*barn.Tx, *model.Spec, *model.State) error
	// RunMeasured is called in the entry in which a traced run, or an attempt of one of its slices, ends.
	RunMeasured func(*barn.Tx, *lifecycle.Measured) error
}

// Leader is implemented by services that run background work on the leader.
type Leader interface {
	// Lead runs until ctx is cancelled, which happens when the replica loses leadership. If Lead returns earlier,
	// the server logs the error and calls it again.
	Lead(ctx context.Context) error
}

// BackgroundWorker is implemented by services that run background work on every replica.
type BackgroundWorker interface {
	// Work runs until ctx is cancelled, which happens when the server stops.
	Work(ctx context.Context)
}
