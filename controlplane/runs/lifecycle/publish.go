package lifecycle

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// Publication is the payload of CmdPublish.
type Publication struct {
	Run string `json:"run"`
}

// publishAgain places the publications of a run again that failed.
func (h Hooks) publishAgain(tx *barn.Tx, m barn.Meta, p Publication) (none, error) {
	tx.Audit(map[string]string{"run": p.Run})
	_, st, err := model.ReadRun(tx, "publish", p.Run)
	if err != nil || st.Phase != model.RunPublishing {
		return none{}, err
	}
	for i := range st.Regions {
		if st.Regions[i].Phase == model.RegionWaiting {
			st.Regions[i].Phase, st.Regions[i].Queued = model.RegionPending, st.Stamp(m.Time)
		}
	}
	return none{}, model.Put(tx, model.StatePrefix+p.Run, st)
}
