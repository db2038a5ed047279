package diagnosis

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
)

const cmdReseal = "nodes.reseal"

func register(reg *barn.Registry) {
	reg.Handle(cmdReseal, 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, node string) (any, error) {
		tx.Audit(map[string]string{"node": node})
		return nil, nil
	}))
}

// Reseal implements DiagnosisService. It lets a node unlock its disk on the next boot even if the firmware
// measurements have changed. This weakens the protection of the disk, so the request is written to the audit log
// before it is sent to the node.
func (s *server) Reseal(ctx context.Context, req *v1.ResealRequest) (*v1.ResealAnnouncement, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if _, err := s.runs.NodeByName(v, req.Node); err != nil {
		return nil, err
	}
	if err := s.h.Propose(ctx, cmdReseal, req.Node, req.RequestId, nil); err != nil {
		return nil, err
	}
	out := &v1.ResealAnnouncement{}
	return out, s.fetchReport(ctx, req.Node, out)
}
