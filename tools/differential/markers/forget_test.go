package markers

import (
	"errors"
	"io"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testcluster/residue"
)

// forget erases the person. The cluster is idle, so the record must be complete once no schedule has the value in its code.
func (h *history) forget() {
	state, reports := h.requestErasure()
	if state != "complete" {
		for _, r := range reports {
			if name, isSchedule := strings.CutPrefix(r.Place, "schedule "); isSchedule {
				h.record("delete schedule %s", name)
				_, err := v1.NewScheduleServiceClient(h.operator).Delete(h.ctx, &v1.DeleteScheduleRequest{Herd: h.herd, Name: name})
				h.must(err)
			} else {
				h.T.Fatalf("%s: the erasure is %s: %v", h, state, r)
			}
		}
		if state, reports = h.requestErasure(); state != "complete" {
			h.T.Fatalf("%s: the erasure is %s: %v", h, state, reports)
		}
	}
	for _, n := range h.Nodes {
		paths, err := residue.Find(n.Dir, h.email)
		h.must(err)
		if len(paths) > 0 {
			h.T.Errorf("%s: the person is still in %q", h, paths)
		}
	}
}

// requestErasure returns the state of the record, and the reports of what remains.
func (h *history) requestErasure() (state string, remaining []*v1.ForgetResponse) {
	h.record("forget the person")
	call, err := v1.NewForgettingServiceClient(h.operator).Forget(h.ctx, &v1.ForgetRequest{Herd: h.herd, Values: []string{h.email}})
	for err == nil {
		var m *v1.ForgetResponse
		if m, err = call.Recv(); m.GetRemains() != "" {
			remaining = append(remaining, m)
		} else if m.GetRecord() != nil {
			state = m.Record.State
		}
	}
	if !errors.Is(err, io.EOF) {
		h.must(err)
	}
	return state, remaining
}
