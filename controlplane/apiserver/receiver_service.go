package apiserver

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
)

// GetLogReceiver implements ClusterService.
func (c *clusterService) GetLogReceiver(ctx context.Context, _ *v1.GetLogReceiverRequest) (*v1.LogReceiver, error) {
	v, err := c.s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	r, err := model.LogReceiver(v)
	return &v1.LogReceiver{Address: r.Address}, err
}

// SetLogReceiver implements ClusterService.
func (c *clusterService) SetLogReceiver(ctx context.Context, req *v1.SetLogReceiverRequest) (*v1.LogReceiver, error) {
	r, err := model.ReceiverOf(req.GetReceiver().GetAddress())
	if err != nil {
		return nil, err
	}
	if err := c.s.host.Propose(ctx, lifecycle.CmdLogReceiver, r, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return &v1.LogReceiver{Address: r.Address}, nil
}
