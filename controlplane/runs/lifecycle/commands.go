package lifecycle

import (
	"encoding/json"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// Command kinds. All of them are proposed as version 1. Stored logs also have other versions of some, with the same
// handlers.
const (
	CmdSubmit        = "runs.submit"
	CmdPlace         = "runs.place"
	CmdStatus        = "runs.status"
	CmdHoldPart      = "runs.hold_part"
	CmdCommit        = "runs.commit"
	CmdPublish       = "runs.publish"
	CmdCancel        = "runs.cancel"
	CmdEvict         = "runs.evict"
	CmdPreempt       = "runs.preempt"
	CmdWorkers       = "runs.workers"
	CmdFail          = "runs.fail"
	CmdDelete        = "runs.delete"
	CmdForget        = "runs.forget"
	CmdLog           = "runs.log"
	CmdLogReceiver   = "runs.logreceiver"
	CmdNodeSession   = "nodes.session"
	CmdNodeHealth    = "nodes.health"
	CmdNodeLost      = "nodes.lost"
	CmdJobsLost      = "nodes.jobs_lost"
	CmdNodeDuplicate = "nodes.duplicate"
	CmdNodeDrain     = "nodes.drain"
	CmdNodeLabel     = "nodes.label"
	CmdNodeUpgrade   = "nodes.upgrade"

	CmdCheckpoint     = "streams.checkpoint"
	CmdJoinParts      = "streams.join"
	CmdStopStream     = "streams.stop"
	CmdDeleteStream   = "streams.delete"
	CmdWantCheckpoint = "streams.want"
	CmdHoldStream     = "streams.hold"
	CmdRewriteStream  = "streams.rewrite"
)

// Principal is the principal of the commands that the leader proposes on its own behalf.
const Principal = "system:scheduler"

// Hooks let other packages update their state within this package's Raft entries.
type Hooks struct {
	Directory model.Directory
	// Committed records a run's lineage in the entry that commits the run. record was built by runs.Config.Lineage
	// before the entry was proposed.
	Committed func(tx *barn.Tx, m barn.Meta, record json.RawMessage) error

	// Stored is called with a run's outputs in the entry that commits them. It is optional.
	Stored func(tx *barn.Tx, m barn.Meta, s *model.Spec, outputs []model.Output) error

	// Failed is called in the entry in which a run fails. It is optional.
	Failed func(tx *barn.Tx, s *model.Spec, st *model.State) error

	// Measured is called in the entry that ends a traced run or an attempt of one of its slices. It is optional.
	Measured func(tx *barn.Tx, m *Measured) error

	// Program is called in every entry that changes a batch job's run. It is optional.
	Program func(tx *barn.Tx, p *ProgramStatus) error

	// SliceEnded is called in the entry that releases the resources of a pipeline slice's attempt, from state
	// version 3 on. It is optional.
	SliceEnded func(tx *barn.Tx, e *EndedSlice) error

	// JobsDecided is called when a change in a pipeline run satisfies the dependencies of some jobs, or makes them
	// impossible to satisfy. It is required if jobs can depend on pipelines.
	JobsDecided func(tx *barn.Tx, now time.Time, jobs []uint64) error

	// Forget deletes a run's lineage. It is optional.
	Forget func(tx *barn.Tx, run string) error

	tables *model.Cache
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, h Hooks) Control {
	h.tables = &model.Cache{}
	reg.Handle(CmdSubmit, 1, barn.JSONHandler(h.submit))
	reg.Handle(CmdSubmit, 2, barn.JSONHandler(h.submit))
	reg.Handle(CmdPlace, 1, barn.JSONHandler(h.place))
	reg.Handle(CmdStatus, 1, barn.JSONHandler(h.status), barn.Unaudited())
	reg.Handle(CmdStatus, 2, barn.JSONHandler(h.status), barn.Unaudited())
	reg.DisableEvents(model.StreamPrefix)
	reg.Handle(CmdHoldPart, 1, barn.JSONHandler(h.holdPart), barn.Unaudited())
	reg.Handle(CmdCommit, 1, barn.JSONHandler(h.commit))
	reg.Handle(CmdPublish, 1, barn.JSONHandler(h.retryPublish))
	reg.Handle(CmdCancel, 1, barn.JSONHandler(h.cancel))
	reg.Handle(CmdEvict, 1, barn.JSONHandler(h.evict))
	reg.Handle(CmdPreempt, 1, barn.JSONHandler(h.preempt))
	reg.Handle(CmdWorkers, 1, barn.JSONHandler(h.changeWorkers))
	reg.Handle(CmdFail, 1, barn.JSONHandler(h.failRun))
	reg.Handle(CmdDelete, 1, barn.JSONHandler(h.deleteRuns))
	reg.Handle(CmdForget, 1, barn.JSONHandler(h.deleteLineage))
	reg.Handle(CmdLog, 1, barn.JSONHandler(h.storeLog), barn.Unaudited())
	reg.Handle(CmdLogReceiver, 1, barn.JSONHandler(setReceiver))
	reg.Handle(CmdNodeSession, 1, barn.JSONHandler(h.nodeSession))
	reg.Handle(CmdNodeSession, 2, barn.JSONHandler(h.nodeSession))
	reg.Handle(CmdNodeSession, 4, barn.JSONHandler(h.nodeSession))
	reg.Handle(CmdNodeHealth, 1, barn.JSONHandler(nodeHealth))
	reg.Handle(CmdNodeLost, 1, barn.JSONHandler(h.nodeLost))
	reg.Handle(CmdJobsLost, 1, barn.JSONHandler(h.jobsLost))
	reg.Handle(CmdNodeDuplicate, 1, barn.JSONHandler(nodeDuplicate))
	reg.Handle(CmdNodeDrain, 1, barn.JSONHandler(h.nodeDrain))
	reg.Handle(CmdNodeLabel, 1, barn.JSONHandler(h.nodeLabel))
	reg.Handle(CmdNodeUpgrade, 1, barn.JSONHandler(h.nodeUpgrade))
	reg.Handle(CmdCheckpoint, 1, barn.JSONHandler(h.checkpoint), barn.Unaudited())
	reg.Handle(CmdJoinParts, 1, barn.JSONHandler(h.joinParts), barn.Unaudited())
	reg.Handle(CmdStopStream, 1, barn.JSONHandler(h.stopStream))
	reg.Handle(CmdDeleteStream, 1, barn.JSONHandler(deleteStream))
	reg.Handle(CmdWantCheckpoint, 1, barn.JSONHandler(wantCheckpoint), barn.Unaudited())
	reg.Handle(CmdHoldStream, 1, barn.JSONHandler(holdStream), barn.Unaudited())
	reg.Handle(CmdRewriteStream, 1, barn.JSONHandler(h.rewriteStream))
	return Control{h}
}

type none struct{}
