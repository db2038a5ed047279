package lifecycle

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// SkipEpochs keeps unfinished runs from using an epoch that a lost leader has given to a node. Attempts that are
// placed keep their epochs, and so keep running.
func SkipEpochs(tx *barn.Tx) error {
	for id := range barn.Names(tx, model.LivePrefix) {
		if err := skipEpochsOf(tx, id); err != nil {
			return err
		}
	}
	return nil
}

func skipEpochsOf(tx *barn.Tx, run string) error {
	st, _, err := barn.Get[model.State](tx, model.StatePrefix+run)
	if err != nil {
		return err
	}
	st.SkipEpochs()
	for i := range st.Regions {
		if r := &st.Regions[i]; r.Phase == model.RegionPending || r.Phase == model.RegionWaiting {
			r.Epoch = st.EpochAfter(r.Epoch - 1)
		}
	}
	if err := barn.Put(tx, model.StatePrefix+run, st); err != nil {
		return err
	}
	return barn.Each(tx, model.SliceKey(run, ""), func(key string, s model.SliceState) error {
		if s.Phase != model.SlicePending {
			return nil
		}
		s.Epoch = st.Regions[s.Region].Epoch
		return barn.Put(tx, key, s)
	})
}
