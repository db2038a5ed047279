package simulation

import (
	"context"
	"errors"
	"io"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// restoreUnderFaults takes a backup, changes the state, and restores the backup while faults occur. It comes last,
// because a restore takes back requests that the other checks rely on.
func (w *workload) restoreUnderFaults(s schedule) {
	defer w.oracle.disrupt()()
	ctx, herds := w.t.Context(), v1.NewHerdServiceClient(w.api)
	setRegister := func(value int64) {
		_, err := call(ctx, herds.Put, &v1.PutHerdRequest{Herd: &v1.Herd{Name: registerHerd, Quota: &v1.Resources{Memory: value}}})
		w.must(err)
	}
	setRegister(1)
	var backup []*v1.SnapshotChunk
	w.await("a backup", func(ctx context.Context) (err error) {
		backup, err = receiveAll(v1.NewClusterServiceClient(w.api).Snapshot(ctx, &v1.SnapshotRequest{}))
		return err
	})
	setRegister(2)

	restored, delay := make(chan error, 1), upTo(w.random, 10*time.Second)
	w.background.Go(func() {
		time.Sleep(delay)
		ctx, cancel := context.WithTimeout(ctx, settleTimeout)
		defer cancel()
		id := apiclient.NewRequestID()
		_, err := untilAnswered(ctx, func() (*v1.RestoreResponse, error) { return w.restore(ctx, id, backup) })
		restored <- err
	})
	w.injectFaults(s, 20*time.Second)
	w.must(<-restored)
	w.awaitHealthy()
	h, err := call(ctx, herds.Get, &v1.GetHerdRequest{Name: registerHerd})
	w.must(err)
	if h.Quota.Memory != 1 {
		w.violation("the register is %d after the restore", h.Quota.Memory)
	}
	_, err = w.submitRun(ctx, w.bundles[1], 1)
	w.must(err)
	w.checkRuns()
}

func (w *workload) restore(ctx context.Context, requestID string, backup []*v1.SnapshotChunk) (*v1.RestoreResponse, error) {
	w.event("the operator restores a backup")
	stream, err := v1.NewClusterServiceClient(w.api).Restore(ctx)
	if err != nil {
		return nil, err
	}
	for _, chunk := range backup {
		if err := stream.Send(&v1.RestoreChunk{RequestId: requestID, Data: chunk.Data}); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	return stream.CloseAndRecv()
}
