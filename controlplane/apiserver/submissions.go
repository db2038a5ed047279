package apiserver

import (
	"context"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// hungAfter is the duration after which a submission that its sender gives up counts as a failure of the cluster.
const hungAfter = 5 * time.Second

// recordSubmission notes the outcome of a call if it submits work. outcome is a gRPC status. Rejections of the
// request itself say nothing about the cluster. Full disks and a missing leader have their own checks.
func (r *router) recordSubmission(ctx context.Context, method string, req any, started time.Time, outcome error) {
	kind := r.policy[method].Submission
	if kind == "" || r.barn.Leader() == "" {
		return
	}
	if outcome != nil && kind != service.Uploads && !r.isLeader() { // The retry goes to the leader, so no success would end the series.
		return
	}
	if dry, ok := req.(interface{ GetDryRun() bool }); ok && dry.GetDryRun() {
		return
	}
	if ctx.Err() != nil && time.Since(started) < hungAfter {
		return
	}
	err := apiclient.FromStatus(method, outcome)
	if err == nil || slices.Contains([]errs.Kind{errs.Internal, errs.Unavailable, errs.Timeout, errs.Corrupt}, errs.KindOf(err)) {
		r.submissions.Record(kind, err)
	}
}
