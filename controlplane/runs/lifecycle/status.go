package lifecycle

import (
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
)

// StatusReport is the payload of CmdStatus. It holds the newest status of each slice that a node's agent has
// reported since the previous entry.
type StatusReport struct {
	Node   string        `json:"node"`
	Boot   string        `json:"boot"`
	Slices []SliceReport `json:"slices"`
}

type SliceReport struct {
	Run     string                 `json:"run"`
	Slice   string                 `json:"slice"`
	Epoch   uint64                 `json:"epoch"`
	Phase   string                 `json:"phase"`
	Detail  string                 `json:"detail,omitempty"`
	Started time.Time              `json:"started,omitzero"`
	Ended   time.Time              `json:"ended,omitzero"`
	Exit    *model.Exit            `json:"exit,omitempty"`
	Counts  map[string]model.Count `json:"counts,omitempty"`
	Parts   []model.Part           `json:"parts,omitempty"`
	Silent  bool                   `json:"silent,omitempty"` // only in version 2
	Times   *model.NodeTimes       `json:"times,omitempty"`  // only for traced runs

	// These are set only with an exit, from state version 4 on.
	Resize *slicechan.Resize `json:"resize,omitempty"`
	Tasks  *apiv1.TaskReport `json:"tasks,omitempty"`
	// Late is how long ago the slice exited, if an outage has delayed the report.
	Late time.Duration `json:"late,omitempty"`
}

// status records a status report. A slice is ignored if its current attempt has already exited or is not on the
// reporting node and boot (see reportsFor). Its report is then a duplicate or belongs to an old epoch.
func (h Hooks) status(tx *barn.Tx, m barn.Meta, p StatusReport) (none, error) {
	open := openRuns{h: h, tx: tx, now: m.Time}
	for _, r := range p.Slices {
		s, ok, err := h.tables.Slice(tx, r.Run, r.Slice)
		if err != nil {
			return none{}, err
		}
		if !ok || s.Epoch != r.Epoch || s.Node != p.Node || s.Host != "" || s.Phase == model.SliceExited || s.Phase == model.SlicePending {
			continue
		}
		if current, err := h.reportsFor(tx, p, s.Boot); err != nil {
			return none{}, err
		} else if !current {
			continue
		}
		a, err := open.get(r.Run)
		if err != nil {
			return none{}, err
		}
		if err := a.applyReport(s, r); err != nil {
			return none{}, err
		}
		a.changed = true
	}
	return none{}, open.save()
}

// applyReport applies one slice's report to its current attempt.
func (a *runAttempts) applyReport(s model.SliceState, r SliceReport) error {
	s.Detail, s.Started = r.Detail, r.Started
	if s.Times != nil && r.Times != nil {
		s.Times = s.Times.With(*r.Times)
	}
	if s.Role == slicechan.RoleWorker || r.Resize != nil {
		r.Counts, r.Parts = nil, nil
	}
	if r.Counts != nil {
		s.Counts = r.Counts
	}
	if r.Phase == model.SliceExited && r.Exit != nil {
		for i := range r.Parts {
			p := &r.Parts[i]
			p.Slice = r.Slice
			if member, block, ok := slicechan.SplitOutput(p.Block); ok {
				p.Slice, p.Block = member, block
			}
		}
		s.EmptyLog = r.Silent
		// A job ends with its script, however long its other nodes take to report.
		if r.Late > 0 || a.st.Program != nil && feature.OutagePolicies.In(a.tx.StateVersion()) {
			p, _, err := barn.Get[model.Placed](a.tx, model.PlacedKey(s.Node, a.run, r.Slice))
			if err != nil {
				return err
			}
			// Whatever a node reports, an attempt cannot end before it was placed. Started is rounded down.
			sincePlaced := max(0, a.now.Sub(time.Unix(p.Started+1, 0)))
			s.LateEnd = a.now.Add(-min(r.Late, sincePlaced))
		}
		if s.Role == slicechan.RoleCoordinator {
			s.Tasks = r.Tasks
		}
		if r.Resize != nil && r.Exit.Reason == model.ExitSuccess {
			*r.Exit = a.recordResize(&s, *r.Exit, r.Resize)
		}
		return a.recordExit(r.Slice, s, r.Ended, *r.Exit, r.Parts)
	}
	oldPhase := s.Phase
	s.Phase = r.Phase
	if err := barn.Put(a.tx, model.SliceKey(a.run, r.Slice), s); err != nil {
		return err
	}
	if oldPhase != s.Phase && s.Role != slicechan.RoleWorker {
		return a.updateRegion(s.Region)
	}
	return nil
}

// reportsFor tells whether a report counts for an attempt of the given boot. A node's current boot also reports the
// results of jobs that ended before it. nodeSession has marked all other attempts of earlier boots as lost.
func (h Hooks) reportsFor(tx *barn.Tx, p StatusReport, boot string) (bool, error) {
	if boot == p.Boot || !tx.Has(feature.OutagePolicies) {
		return boot == p.Boot, nil
	}
	ns, _, err := h.tables.Node(tx, p.Node)
	return ns.Boot == p.Boot, err
}
