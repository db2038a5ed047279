package apiserver

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
)

// GetRetention implements ClusterService.
func (c *clusterService) GetRetention(ctx context.Context, _ *v1.GetRetentionRequest) (*v1.Retention, error) {
	v, err := c.s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	s, err := retention.Read(v)
	if err != nil {
		return nil, err
	}
	return &v1.Retention{
		RunSeconds: &s.RunSeconds, Runs: &s.Runs, LineageSeconds: &s.LineageSeconds, AuditRecords: &s.AuditRecords, LogBytes: &s.LogBytes,
		JobSeconds: &s.JobSeconds,
	}, nil
}

// SetRetention implements ClusterService.
func (c *clusterService) SetRetention(ctx context.Context, req *v1.SetRetentionRequest) (*v1.Retention, error) {
	r := req.GetRetention()
	s := retention.Change{
		RunSeconds: r.RunSeconds, Runs: r.Runs, LineageSeconds: r.LineageSeconds, AuditRecords: r.AuditRecords, LogBytes: r.LogBytes,
		JobSeconds: r.JobSeconds,
	}
	if err := c.s.host.Propose(ctx, retention.CmdSet, s, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return c.GetRetention(ctx, &v1.GetRetentionRequest{})
}
