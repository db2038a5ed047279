package simulation

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// The leader's disk is slow, so that each step of the restore takes a second. The fault strikes during the given step.
func TestFaultDuringRestore(t *testing.T) {
	powerCut := func(c *cluster, n *controlNode) repairs { return c.switchOff(n) }
	partition := func(c *cluster, n *controlNode) repairs { return c.cutOneWay([]*node{n.node}, c.nodes()) }
	for name, test := range map[string]struct {
		strike       func(*cluster, *controlNode) repairs
		step         time.Duration
		stateVersion uint16
	}{
		"partition at the start":      {strike: partition},
		"partition before the commit": {strike: partition, step: 2},
		"power cut after the commit":  {strike: powerCut, step: 3},
		"full disk after the commit":  {strike: (*cluster).fill, step: 3},
		"power cut during an upgrade": {strike: powerCut, stateVersion: releasedVersion},
		"full disk during an upgrade": {strike: (*cluster).fill, stateVersion: releasedVersion},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *cluster) {
				c.stateVersion = test.stateVersion
				c.start(3, 2)
				c.newWorkload().restoreUnderFaults(5*time.Second, func() {
					time.Sleep(4 * time.Second)
					slow := c.slowDown(c.controls[:1], time.Second)
					time.Sleep(1500*time.Millisecond + test.step*time.Second)
					slow.run()
					defer test.strike(c, c.controls[0]).run()
					time.Sleep(10 * time.Second)
				})
			})
		})
	}
}

// restoreUnderFaults takes a backup, changes the state, and restores the backup after delay, while inject runs. It comes
// last, because a restore takes back requests that the other checks rely on.
func (w *workload) restoreUnderFaults(delay time.Duration, inject func()) {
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

	restored := make(chan error, 1)
	w.background.Go(func() {
		time.Sleep(delay)
		ctx, cancel := context.WithTimeout(ctx, settleTimeout)
		defer cancel()
		id := apiclient.NewRequestID()
		_, err := untilAnswered(ctx, func() (*v1.RestoreResponse, error) { return w.restore(ctx, id, backup) })
		restored <- err
	})
	inject()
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
