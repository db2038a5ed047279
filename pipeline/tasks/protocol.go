package tasks

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
)

// Peer identifies the process of a coordinator or a worker.
type Peer = slicechan.Peer

// Client is what one process of a run can ask of another. An error means that the peer could not be reached, or did
// not complete its response. All methods are safe for concurrent use.
type Client interface {
	// Describe returns what the peer can do.
	Describe(ctx context.Context) (Description, error)
	// Run runs a task, and calls started once the peer has accepted it. If the task fails, the response says why.
	Run(ctx context.Context, req *Request, started func()) (*Response, error)
	// Fetch is like shuffle.Store.Open. Reading fails with errs.Corrupt if the peer cannot read its own file.
	Fetch(ctx context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error)
	// Locate returns the locations of one channel of all tasks of a stage. Only a coordinator supports it.
	Locate(ctx context.Context, stage int, channel engine.Channel) (*Locations, error)
	// Copy makes a worker copy outputs from another process.
	Copy(ctx context.Context, copies *Copies) (*Failure, error)
	// TakeOver makes a worker cancel the tasks of earlier coordinators and refuse further ones. It returns the outputs
	// that the worker holds.
	TakeOver(ctx context.Context, s *Succession) ([]shuffle.ID, error)

	// The remaining methods are used only on the home of another slice.

	// Splits lists a source of the peer's slice.
	Splits(ctx context.Context, source string) (*Listing, error)
	// ReadSource reads a range of a split that Splits has returned.
	ReadSource(ctx context.Context, r *SourceRange) (io.ReadCloser, error)
	// WriteOutputs writes the outputs of the peer's slice, from files that the coordinator holds.
	WriteOutputs(ctx context.Context, outputs *Outputs) (*Failure, error)
}

// Copies lists outputs that one process holds.
type Copies struct {
	From    Peer
	Outputs []shuffle.ID
}

// Succession names the processes of an attempt of the plan's slices, as in WorkerConfig.
type Succession struct {
	Coordinator Peer
	Homes       map[string]Peer
}

// Description describes a process of a run.
type Description struct {
	Slice  string // the slice of the plan whose tasks it runs
	Slots  int    // the number of tasks that it can run at a time
	Memory int64  // as in engine.Job
	// Diskless is true if its shuffle files count against its memory.
	Diskless bool `json:",omitempty"`
	// StoresParts is the result of engine.Job.StoresParts.
	StoresParts bool `json:",omitempty"`
	// Protocol must be the same in all processes of a run.
	Protocol int `json:",omitempty"`
}

// protocol is the Description.Protocol of this release.
const protocol = 1

// Outputs lists the task outputs that make up each sink and dlq of a slice.
type Outputs struct {
	Files       map[engine.Channel][]shuffle.ID
	Manifests   map[int]engine.Manifest `json:",omitempty"` // of the staged sinks, by block
	Joined      map[int][]files.Part    `json:",omitempty"` // the results of engine.TaskStore, by block
	SourceBytes map[string]int64
}

// Network connects the processes of a run.
type Network interface {
	// Dial returns a client for a peer. It connects on first use.
	Dial(Peer) Client
	// Drain stops accepting requests, and waits until the peers have received the responses to the current ones.
	Drain(ctx context.Context) error
	// Close stops serving, and closes all connections.
	Close() error
}

// Endpoint describes the process that a Network serves.
type Endpoint struct {
	Run               string
	Self, Coordinator Peer
	TLS               slicechan.TLS
	// PingAfter is how long a connection may be silent before it is checked.
	PingAfter time.Duration
	Pauses    *pause.Detector // may be nil
}

// Listen returns a Network that passes the requests of the run's other processes to server.
type Listen func(ctx context.Context, e Endpoint, server Client) (Network, error)

// Request is one attempt of a task.
type Request struct {
	Stage, Attempt int
	Task           engine.Task
	Inputs         []Input          `json:",omitempty"`
	SourceBytes    map[string]int64 `json:",omitempty"`
	// Source is the name of the source that the task reads, if any.
	Source string `json:",omitempty"`
	// Listed means that the task must read through the connectors that have listed the slice's sources.
	Listed bool `json:",omitempty"`
	// Exclusive means that the task uses all slots of its worker.
	Exclusive bool `json:",omitempty"`
	// ModelRequests is the number of requests that the task's @llm step may send at a time.
	ModelRequests int `json:",omitempty"`
	// Epoch is that of the coordinator.
	Epoch uint64 `json:",omitempty"`
	// Chore replaces all other fields.
	Chore *Chore `json:",omitempty"`
}

// Input is the concatenation of one partition of some task outputs.
type Input struct {
	// Channel is the name under which the task opens the input. The outputs may be in another channel.
	Channel   engine.Channel
	Partition int `json:",omitempty"`
	// Shared means that all tasks of the stage have this input, and that it fits in memory.
	Shared bool `json:",omitempty"`
	Parts  []Part
	// Rows selects a range of the rows.
	Rows shuffle.RowRange `json:",omitzero"`
}

// Part is one channel of the tasks [From, To) of a stage.
type Part struct {
	Stage    int
	Channel  engine.Channel
	From, To int
	// Version changes whenever one of the stage's outputs moves.
	Version int `json:",omitempty"`
	// Locations covers the tasks [From, To). It is nil for a large part. The worker then asks the coordinator, and
	// keeps the answer for the next tasks.
	Locations *Locations `json:",omitempty"`
}

// Locations says where one channel of consecutive tasks is stored.
type Locations struct {
	Holders []Peer
	// By task: the index in Holders, and the number of the attempt, noOutput or lostOutput.
	Holder, Attempt []int32
}

// The values of Locations.Attempt for a task that wrote nothing to the channel, and for one that must be repeated.
const (
	noOutput   = 0
	lostOutput = -1
)

// Response is the outcome of an attempt. Either Result or Failure is set.
type Response struct {
	Result      *engine.TaskResult `json:",omitempty"`
	Bytes       map[int]int64      `json:",omitempty"` // by channel
	RemoteBytes int64              `json:",omitempty"` // bytes that the task read from other processes
	Failure     *Failure           `json:",omitempty"`
}

// Failure is an error in a form that can be sent to the coordinator.
type Failure struct {
	Kind, Block, Message, Hint string `json:",omitempty"`
	// Lost is set if the task could not read one of its inputs.
	Lost *Lost `json:",omitempty"`
}

// Lost identifies an output that could not be read. Its attempt is lostOutput if the coordinator knew that already.
type Lost struct {
	shuffle.ID
	Holder      Peer
	Unreachable bool `json:",omitempty"`
}

// failureOf converts an error. holders resolves the holder of a shuffle.LostError.
func failureOf(err error, holders []Peer) *Failure {
	f := &Failure{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
	if blockErr, ok := errors.AsType[*operator.BlockError](err); ok {
		f.Block = blockErr.Block
	}
	if lost, ok := errors.AsType[*shuffle.LostError](err); ok {
		f.Lost = &Lost{lost.ID, holders[lost.Holder], lost.Unreachable}
	}
	return f
}

func (f *Failure) kind() errs.Kind {
	kind, _ := errs.ParseKind(f.Kind)
	return kind
}

// permanent reports whether another attempt would fail in the same way.
func (f *Failure) permanent() bool {
	switch f.kind() {
	case errs.Invalid, errs.NotFound, errs.Denied, errs.Unimplemented, errs.Conflict:
		return true
	}
	return false
}

// isOutage reports whether an external system was unavailable.
func (f *Failure) isOutage() bool {
	return f.Lost == nil && (f.kind() == errs.Unavailable || f.kind() == errs.Timeout)
}

// err returns the failure as an error, with more text after its message.
func (f *Failure) err(more string) error {
	err := errs.E(f.kind(), "", "%s%s", f.Message, more).WithHint("%s", f.Hint)
	if f.Block == "" {
		return err
	}
	return &operator.BlockError{Block: f.Block, Err: err}
}
