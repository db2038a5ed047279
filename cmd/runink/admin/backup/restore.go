package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// Restore replaces a running cluster's state with the backup at path, and returns the index of the new state. The
// recovery key is required only if the secrets were rotated after the backup. Call RestoreArtifacts next.
func Restore(ctx context.Context, api *apiclient.Client, path, recoveryKey string) (uint64, error) {
	if err := apiclient.RequireRelease(ctx, api); err != nil {
		return 0, err
	}
	resp, err := uploadBackup(ctx, api, path, &v1.RestoreChunk{RequestId: apiclient.NewRequestID(), RecoveryKey: recoveryKey})
	if err != nil {
		return 0, err
	}
	return resp.GetIndex(), nil
}

// Exclusions lists the API key IDs, workers and operators that a recovery leaves out.
type Exclusions struct {
	Keys, Nodes, Operators []string
}

// Apply removes the excluded keys, nodes and operators from a summary. It also removes all control nodes, which are never
// restored.
func (e Exclusions) Apply(c *Contents) {
	c.Operators = slices.DeleteFunc(c.Operators, func(o string) bool { return slices.Contains(e.Operators, o) })
	c.Nodes = slices.DeleteFunc(c.Nodes, func(n backups.Node) bool {
		return slices.Contains(e.Nodes, n.Name) || strings.HasPrefix(n.Role, "control")
	})
	c.Keys = slices.DeleteFunc(c.Keys, func(k backups.APIKey) bool { return slices.Contains(e.Keys, k.ID) })
}

// Recover loads a backup into a cluster that was just bootstrapped from it, and returns the index of the new state.
// Calls with the same request ID are applied only once. Call RestoreArtifacts next.
func Recover(ctx context.Context, api *apiclient.Client, path, requestID string, excluded Exclusions) (uint64, error) {
	resp, err := uploadBackup(ctx, api, path, &v1.RestoreChunk{
		RequestId: requestID, FoundedFrom: true, WithoutKeys: excluded.Keys, WithoutNodes: excluded.Nodes, WithoutOperators: excluded.Operators,
	})
	return resp.GetIndex(), err
}

// uploadBackup uploads and restores a backup. firstChunk holds the fields to send with the first chunk.
func uploadBackup(ctx context.Context, api *apiclient.Client, path string, firstChunk *v1.RestoreChunk) (*v1.RestoreResponse, error) {
	const op = "cluster restore"
	f, err := os.Open(path)
	if err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
	}
	defer f.Close()
	stream, err := v1.NewClusterServiceClient(api).Restore(ctx)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, 256<<10)
	m := firstChunk
	for {
		n, rerr := f.Read(buf)
		if n > 0 {
			m.Data = buf[:n]
			if err := stream.Send(m); err != nil {
				break // CloseAndRecv returns the cause
			}
			m = &v1.RestoreChunk{RequestId: firstChunk.GetRequestId()}
		}
		if errors.Is(rerr, io.EOF) {
			break
		}
		if rerr != nil {
			return nil, errs.E(errs.Internal, op, "%w", rerr)
		}
	}
	resp, err := stream.CloseAndRecv()
	if err = apiclient.FromStatus("restore", err); err != nil {
		return nil, errs.E(errs.KindOf(err), op, "%w", err).At(path).WithHint("%s", errs.HintOf(err))
	}
	return resp, nil
}
