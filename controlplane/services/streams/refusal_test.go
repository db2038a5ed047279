package streams_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestRefusedPublicationGetsTheLaterParts(t *testing.T) {
	t.Parallel()
	c, state := inprocess.StreamCluster(t)
	w, p := c.Worker("w1", inprocess.NewLiveSet()), inprocess.StreamPlan("test", 2)
	p.Blocks = append(p.Blocks, plan.Block{Name: "copy", Kind: plan.KindSink, URI: "postgres://db/shop", Format: "csv", Connector: &plan.ConnectorInfo{}, Flow: &plan.Flow{}})
	p.Slices[0].Blocks = append(p.Slices[0].Blocks, "copy")
	p.Slices = append(p.Slices, plan.Slice{Name: "publish-copy", Blocks: []string{"copy"}, Requires: p.Slices[0].Requires, Publish: true, Region: 1})
	p.Regions = append(p.Regions, plan.Region{ID: 1, Slices: []string{"publish-copy"}})
	var refused atomic.Uint64
	inprocess.Stream{
		Every: 20 * time.Millisecond,
		Status: func(*v1.SliceAssignment, time.Duration) checkpoint.Status {
			return checkpoint.Status{Refused: refused.Load()}
		},
		Report: func(as *v1.SliceAssignment, update *v1.SliceNews, r *checkpoint.Report) error {
			if as.Key.Slice != "s0" {
				return nil
			}
			b, err := uploadTemporaryBlob(t.Context(), w.API, as.Herd, update, fmt.Append(nil, r.N))
			r.Parts = []checkpoint.Part{{Block: "copy", Rows: 1, Blob: b}}
			return err
		},
	}.Install(w).Start()
	id := c.MustSubmitStream(p, nil)
	c.WaitCheckpoint(id, checkpoint.MaxQueued)
	refused.Store(1)
	c.WaitCheckpoint(id, checkpoint.MaxQueued+3)
	s, _, err := barn.Get[model.Stream](state(), model.StreamKey(model.StreamPrefix, "analytics", "test"))
	if next := s.Stream.Next("copy"); err != nil || next.Number != 1 || len(next.Parts) != checkpoint.MaxQueued+2 {
		t.Errorf("got %+v, %v; want the first publication with the parts of two more checkpoints", next, err)
	}
}
