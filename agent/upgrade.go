package agent

import (
	"context"
	"io"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// startRestart begins the upgrade or the reboot that the leader requested.
func (a *Agent) startRestart(order *apiv1.ReplaceProgram, bootID string) {
	if a.restarts.Accept(order, bootID) {
		a.wg.Go(func() { a.restarts.Run(a.runCtx, order) })
	}
}

func (a *Agent) fetchRelease(ctx context.Context, digest string) (io.ReadCloser, error) {
	return a.cache.Open(ctx, digest, func(ctx context.Context, digest string, offset int64, w io.Writer) error {
		return a.blobs.Fetch(ctx, a.cfg.Log, &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset}, w, func(error) {})
	})
}
