package apiclient

import (
	"context"

	"google.golang.org/grpc"

	runinkv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// CheckRelease refuses a cluster whose status shows that it is too old to work with this release.
func CheckRelease(st *runinkv1.ClusterStatusResponse) error {
	if st.GetStateVersion() >= feature.OldestStateVersion {
		return nil
	}
	return errs.E(errs.Conflict, "", "the cluster has state version %d, but this release needs %d", max(st.GetStateVersion(), 1), feature.OldestStateVersion).
		WithHint("upgrade the cluster to release %s with that release's CLI, or stop all control nodes and start them with this release; see docs/operate/upgrade.md", feature.OldestPeer)
}

// RequireRelease is CheckRelease for a caller that does not have the status.
func RequireRelease(ctx context.Context, api grpc.ClientConnInterface) error {
	st, err := runinkv1.NewClusterServiceClient(api).Status(ctx, &runinkv1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	return CheckRelease(st)
}
