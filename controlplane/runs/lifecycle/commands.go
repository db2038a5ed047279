package lifecycle

import (
	"encoding/json"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// Kinds of commands, all of version 1. Submissions with connectors or a trace, sessions of nodes with GPUs, and reports
// that may say that a slice was silent, are of version 2, which replicas of the first release do not have.
const (
	CmdSubmit      = "runs.submit"
	CmdPlace       = "runs.place"
	CmdStatus      = "runs.status"
	CmdCommit      = "runs.commit"
	CmdPublish     = "runs.publish"
	CmdCancel      = "runs.cancel"
	CmdEvict       = "runs.evict"
	CmdPreempt     = "runs.preempt"
	CmdFail        = "runs.fail"
	CmdDelete      = "runs.delete"
	CmdForget      = "runs.forget"
	CmdLog         = "runs.log"
	CmdLogReceiver = "runs.logreceiver"
	CmdNodeSession = "nodes.session"
	CmdNodeHealth  = "nodes.health"
	CmdNodeLost    = "nodes.lost"
	CmdNodeDrain   = "nodes.drain"
	CmdNodeLabel   = "nodes.label"
	CmdNodeUpgrade = "nodes.upgrade"

	CmdCheckpoint     = "streams.checkpoint"
	CmdJoinParts      = "streams.join"
	CmdStopStream     = "streams.stop"
	CmdDeleteStream   = "streams.delete"
	CmdWantCheckpoint = "streams.want"
	CmdHoldStream     = "streams.hold"
	CmdRewriteStream  = "streams.rewrite"
)

// Principal is whose name the leader's own commands carry.
const Principal = "system:scheduler"

// Hooks are what other owners do in entries of this package.
type Hooks struct {
	Directory model.Directory
	// Committed records the lineage of a run in the entry that commits it. record is what
	// Config.Lineage made of the run before it was proposed.
	Committed func(tx *barn.Tx, m barn.Meta, record json.RawMessage) error

	// Stored is told of a run's outputs in the entry that commits them; optional.
	Stored func(tx *barn.Tx, m barn.Meta, s *model.Spec, outputs []model.Output) error

	// Failed is told of a run in the entry in which it fails; optional.
	Failed func(tx *barn.Tx, s *model.Spec, st *model.State) error

	// Measured is told of a traced run, and of each attempt of its slices, in the entry in which it ends; optional.
	Measured func(tx *barn.Tx, m *Measured) error

	// Program is told of the run of a program in each entry that changes it; optional.
	Program func(tx *barn.Tx, p *ProgramStatus) error

	// SliceEnded is told of each attempt of a pipeline's slice in the entry that frees its place, from state version 3 on; optional.
	SliceEnded func(tx *barn.Tx, e *EndedSlice) error

	// JobsDecided is told of the jobs whose dependencies a pipeline has decided. It is needed if jobs wait for pipelines.
	JobsDecided func(tx *barn.Tx, now time.Time, jobs []uint64) error

	// Forget deletes the lineage of a run; optional.
	Forget func(tx *barn.Tx, run string) error

	tables *model.Cache
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, h Hooks) Control {
	h.tables = &model.Cache{}
	reg.Handle(CmdSubmit, 1, handler(h.submit))
	reg.Handle(CmdSubmit, 2, handler(h.submit), barn.Since(2))
	reg.Handle(CmdPlace, 1, handler(h.place))
	reg.Handle(CmdStatus, 1, handler(h.status), barn.Unaudited())
	reg.Handle(CmdStatus, 2, handler(h.status), barn.Since(2), barn.Unaudited())
	reg.Unwatched(model.StreamPrefix)
	reg.Handle(CmdCommit, 1, handler(h.commit))
	reg.Handle(CmdPublish, 1, handler(h.publishAgain), barn.Since(2))
	reg.Handle(CmdCancel, 1, handler(h.cancel))
	reg.Handle(CmdEvict, 1, handler(h.evict))
	reg.Handle(CmdPreempt, 1, handler(h.preempt), barn.Since(2))
	reg.Handle(CmdFail, 1, handler(h.failRun))
	reg.Handle(CmdDelete, 1, handler(h.deleteRuns), barn.Since(2))
	reg.Handle(CmdForget, 1, handler(h.forget), barn.Since(2))
	reg.Handle(CmdLog, 1, handler(h.storeLog), barn.Since(2), barn.Unaudited())
	reg.Handle(CmdLogReceiver, 1, handler(setReceiver), barn.Since(2))
	reg.Handle(CmdNodeSession, 1, handler(h.nodeSession))
	reg.Handle(CmdNodeSession, 2, handler(h.nodeSession), barn.Since(2))
	reg.Handle(CmdNodeHealth, 1, handler(nodeHealth))
	reg.Handle(CmdNodeLost, 1, handler(h.nodeLost))
	reg.Handle(CmdNodeDrain, 1, handler(h.nodeDrain))
	reg.Handle(CmdNodeLabel, 1, handler(h.nodeLabel))
	reg.Handle(CmdNodeUpgrade, 1, handler(h.nodeUpgrade), barn.Since(2))
	reg.Handle(CmdCheckpoint, 1, handler(h.checkpoint), barn.Since(3), barn.Unaudited())
	reg.Handle(CmdJoinParts, 1, handler(h.joinParts), barn.Since(3), barn.Unaudited())
	reg.Handle(CmdStopStream, 1, handler(h.stopStream), barn.Since(3))
	reg.Handle(CmdDeleteStream, 1, handler(deleteStream), barn.Since(3))
	reg.Handle(CmdWantCheckpoint, 1, handler(wantCheckpoint), barn.Since(3), barn.Unaudited())
	reg.Handle(CmdHoldStream, 1, handler(holdStream), barn.Since(3), barn.Unaudited())
	reg.Handle(CmdRewriteStream, 1, handler(h.rewriteStream), barn.Since(3))
	return Control{h}
}

// handler adapts a function of a typed payload and result, both JSON.
func handler[P, R any](fn func(tx *barn.Tx, m barn.Meta, p P) (R, error)) barn.Handler {
	return func(tx *barn.Tx, m barn.Meta, payload []byte) ([]byte, error) {
		var p P
		if err := json.Unmarshal(payload, &p); err != nil {
			return nil, errs.E(errs.Corrupt, "decode command", "%w", err)
		}
		r, err := fn(tx, m, p)
		if err != nil {
			return nil, err
		}
		data, err := json.Marshal(r)
		if err != nil {
			return nil, errs.E(errs.Internal, "encode result", "%w", err)
		}
		return data, nil
	}
}

type none struct{}
