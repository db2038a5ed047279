package lifecycle

import (
	"cmp"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// Submission is the payload of CmdSubmit.
type Submission struct {
	Spec model.Spec `json:"spec"`
}

// Submitted is the result of CmdSubmit.
type Submitted struct {
	Run string `json:"run"`
}

// submit records a run. The proposer has already checked the bundle's content and the parameters, because a command
// handler cannot read the bundle. submit repeats only the checks that depend on Barn's state, which may have changed
// since the proposer's checks.
func (h Hooks) submit(tx *barn.Tx, m barn.Meta, p Submission) (Submitted, error) {
	s := &p.Spec
	s.Submitted, s.Owner = m.Time, m.Principal
	tx.Audit(map[string]string{"run": s.ID, "herd": s.Herd, "bundle": s.BundleDigest})
	if len(s.TableReads) > 0 {
		tx.Audit(map[string]string{"reads": strings.Join(slicesx.Map(s.TableReads, func(r model.TableRead) string { return r.URI() }), " ")})
	}
	if err := cmp.Or(admission.Check(h.Directory, tx, s), CheckResume(tx, s)); err != nil {
		return Submitted{}, err
	}
	if len(s.Dependencies) == 0 {
		if err := metastore.Pin(tx, s); err != nil {
			return Submitted{}, err
		}
	}
	err := recordRun(tx, s)
	if err == nil && s.Stream != nil {
		err = h.attachStream(tx, m, s)
	}
	if err == nil && len(s.Dependencies) > 0 { // A stream keeps its pipeline's name while it waits.
		err = h.blockOnDependencies(tx, s)
	}
	return Submitted{Run: s.ID}, err
}

// recordRun writes the initial records of an admitted run.
func recordRun(tx *barn.Tx, s *model.Spec) error {
	if _, ok := tx.Get(model.SpecPrefix + s.ID); ok {
		return errs.E(errs.Internal, "submit run", "the generated run ID %s is already in use", s.ID).WithHint("submit it again")
	}
	st := model.State{Phase: model.RunPending, Regions: make([]model.RegionState, s.Regions), Traced: s.Trace != nil, Program: s.Program}
	for i := range st.Regions {
		st.Regions[i] = model.RegionState{Epoch: 1, Phase: model.RegionPending}
	}
	for _, sl := range s.Slices {
		if len(sl.Listed) > 0 {
			st.Regions[sl.Region].Phase = model.RegionWaiting
		}
		if err := barn.Put(tx, model.SliceKey(s.ID, sl.Name), model.SliceState{Region: sl.Region, Epoch: 1, Phase: model.SlicePending}); err != nil {
			return err
		}
	}
	refInputs(tx, s)
	tx.Put(model.LivePrefix+s.ID, []byte("{}"))
	tx.Put(model.NewestKey(s), []byte(`"`+s.Herd+`"`))
	if err := barn.Put(tx, model.StatePrefix+s.ID, st); err != nil {
		return err
	}
	return barn.Put(tx, model.SpecPrefix+s.ID, s)
}
