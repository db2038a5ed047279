package markers

import (
	"errors"
	"io"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testcluster/residue"
)

// forget erases the person. The cluster is idle, so nothing excuses an incomplete record.
func (h *history) forget() {
	h.record("forget the person")
	call, err := v1.NewForgettingServiceClient(h.operator).Forget(h.ctx, &v1.ForgetRequest{Herd: h.herd, Values: []string{h.email}})
	var (
		record  *v1.Forgetting
		reports []*v1.ForgetResponse
	)
	for err == nil {
		var m *v1.ForgetResponse
		if m, err = call.Recv(); m.GetRemains() != "" {
			reports = append(reports, m)
		} else if m.GetRecord() != nil {
			record = m.Record
		}
	}
	if !errors.Is(err, io.EOF) {
		h.must(err)
	}
	if record.GetState() != "complete" {
		h.T.Fatalf("%s: the erasure is %s: %v", h, record.GetState(), reports)
	}
	for _, n := range h.Nodes {
		paths, err := residue.Find(n.Dir, h.email)
		h.must(err)
		if len(paths) > 0 {
			h.T.Errorf("%s: the person is still in %q", h, paths)
		}
	}
}
