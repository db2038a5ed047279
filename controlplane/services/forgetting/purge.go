package forgetting

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// What the erasers have deleted is still on the nodes' disks: in blob files, Barn's files, the agents' caches and their logs. A
// purge removes it from there. An agent that was unreachable does so when it returns.

const (
	cmdPurge  = "forgetting.purge"
	cmdPurged = "forgetting.purged"

	// purgedBlobs lists, by digest, the erased blobs whose files a control node may still have.
	purgedBlobs barn.Table[struct{}] = "/purgeblob/"

	// replicaTimeout is how long a control node may take to purge its files. It writes its state twice.
	replicaTimeout = 10 * time.Minute
)

// beginPurge returns the value of DesiredState.purge.
func beginPurge(tx *barn.Tx, m barn.Meta, digests []string) (uint64, error) {
	for _, digest := range digests {
		if err := purgedBlobs.Put(tx, digest, struct{}{}); err != nil {
			return 0, err
		}
	}
	tx.Put(model.PurgeKey, []byte("{}"))
	return m.Index, nil
}

// endPurge is applied when all control nodes have purged their files up to a log index.
func endPurge(tx *barn.Tx, index uint64) error {
	for _, digest := range slices.Collect(barn.Names(tx, string(purgedBlobs))) {
		if entry, _ := tx.Get(string(purgedBlobs) + digest); entry.Rev <= index {
			purgedBlobs.Delete(tx, digest)
		}
	}
	return dropUselessReplacements(tx)
}

func (w *sweep) purgeNodes(ctx context.Context) error {
	if w.dryRun {
		return nil
	}
	generation, err := w.proposePurge(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	index, err := w.h.Barn.PadLog(ctx)
	if err != nil {
		return w.reportFailure(ctx, "", err, "repeat the command")
	}
	if err := w.purgeReplicas(ctx, index); err != nil {
		return err
	}
	return w.awaitAgents(ctx, began, generation)
}

// proposePurge lists the herd's blobs that have disappeared during the search.
func (w *sweep) proposePurge(ctx context.Context) (generation uint64, _ error) {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return 0, err
	}
	var digests []string
	for _, b := range slices.Concat(w.startBlobs, w.replacedBlobs) {
		_, isRegistered, err := artifacts.Lookup(v, b.Digest)
		if err != nil {
			return 0, err
		}
		if !isRegistered && b.Size > 0 && b.OwnedBy(w.record.Herd) { // A stream may be about to adopt the empty blob again.
			digests = append(digests, b.Digest)
		}
	}
	for isFirst := true; isFirst || len(digests) > 0; isFirst = false {
		n := min(len(digests), blobsPerEntry)
		if err := w.h.Propose(ctx, cmdPurge, digests[:n], "", &generation); err != nil {
			return 0, err
		}
		digests = digests[n:]
	}
	return generation, nil
}

// purgeReplicas purges the leader last, because a follower may still need its log.
func (w *sweep) purgeReplicas(ctx context.Context, index uint64) error {
	req := &v1.PurgeReplicaRequest{Index: index}
	nodes := slices.DeleteFunc(w.h.Peers.Members(), func(node string) bool { return node == w.h.Node })
	failures := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { failures[i] = w.purgeFollower(ctx, node, req) })
	}
	wg.Wait()
	_, err := w.PurgeReplica(ctx, req)
	nodes, failures = append(nodes, w.h.Node), append(failures, err)
	for i, failure := range failures {
		if failure == nil {
			continue
		}
		text := "its files may still have erased data: " + failure.Error() + "; repeat the command when the node is healthy, or has been removed"
		if err := w.reportRemaining("", "control node "+nodes[i], text); err != nil {
			return err
		}
	}
	if errors.Join(failures...) != nil {
		return ctx.Err()
	}
	return w.h.Propose(ctx, cmdPurged, index, "", nil)
}

func (w *sweep) purgeFollower(ctx context.Context, node string, req *v1.PurgeReplicaRequest) error {
	if _, err := w.h.Peers.StatusOf(ctx, node, waitTimeout/3); err != nil {
		return err
	}
	conn, err := w.h.Peers.Conn(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	_, err = v1.NewForgettingServiceClient(conn).PurgeReplica(ctx, req)
	return err
}

// PurgeReplica implements ForgettingService.
func (s *server) PurgeReplica(ctx context.Context, req *v1.PurgeReplicaRequest) (*v1.PurgeReplicaResponse, error) {
	if err := s.h.Barn.Purge(ctx, req.GetIndex()); err != nil {
		return nil, err
	}
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	digests := slices.Collect(barn.Names(v, string(purgedBlobs)))
	for deadline := time.Now().Add(s.h.TimeScale.Apply(waitTimeout)); ; {
		err := s.h.Blobs.Purge(ctx, digests)
		if !errors.Is(err, errs.Conflict) || time.Now().After(deadline) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return &v1.PurgeReplicaResponse{}, err
		}
	}
}

// awaitAgents waits for the nodes that have a session, and reports all that have not completed a purge.
func (w *sweep) awaitAgents(ctx context.Context, began time.Time, generation uint64) error {
	var pending []string
	_, err := w.await(ctx, began, func(v barn.View) (bool, error) {
		pending = nil
		err := barn.Each(v, model.NodePrefix, func(key string, state model.NodeState) error {
			node := key[len(model.NodePrefix):]
			done, ok := w.purged.Load(node)
			if state.Boot != "" && (!ok || done.(uint64) < generation) {
				pending = append(pending, node)
			}
			return nil
		})
		return !slices.ContainsFunc(pending, w.runs.Alive), err
	})
	for i := 0; i < len(pending) && err == nil; i++ {
		err = w.reportRemaining("", "node "+pending[i], "its cache and its logs may still have erased data; repeat the command when the node is connected and upgraded, or has been removed")
	}
	return err
}

// PurgeNode implements ForgettingService.
func (s *server) PurgeNode(ctx context.Context, req *v1.PurgeNodeRequest) (*v1.PurgeNodeResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out := &v1.PurgeNodeResponse{}
	for _, digest := range req.GetBlobs() {
		_, isRegistered, lookupErr := artifacts.Lookup(v, digest)
		if err = cmp.Or(err, lookupErr); !isRegistered {
			out.Blobs = append(out.Blobs, digest)
		}
	}
	for _, k := range req.GetLogs() {
		isDeleted, readErr := lifecycle.IsLogDeleted(v, k.GetRun(), k.GetSlice(), k.GetEpoch())
		if err = cmp.Or(err, readErr); isDeleted {
			out.Logs = append(out.Logs, k)
		}
	}
	if req.GetDone() > 0 {
		s.purged.Store(service.CallerOf(ctx).Name, req.GetDone())
	}
	return out, err
}
