package cluster

import (
	"encoding/json"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// Snapshot implements ClusterService.
func (s *server) Snapshot(req *v1.SnapshotRequest, stream grpc.ServerStreamingServer[v1.SnapshotChunk]) error {
	ctx := stream.Context()
	v, release, err := s.h.Blobs.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := mayBackUp(v); err != nil {
		return err
	}
	err = v.Backup(ctx, service.ChunkWriter(func(p []byte) error {
		return stream.Send(&v1.SnapshotChunk{Data: p})
	}))
	if err != nil || !req.GetHoldArtifacts() {
		return err
	}
	if err := stream.Send(&v1.SnapshotChunk{Last: true}); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// Restore implements ClusterService.
func (s *server) Restore(stream grpc.ClientStreamingServer[v1.RestoreChunk, v1.RestoreResponse]) error {
	ctx := stream.Context()
	h := s.h
	first, err := stream.Recv()
	if err != nil {
		return errs.E(errs.Invalid, "restore", "there is no snapshot in the request: %w", err)
	}
	if len(first.GetRequestId()) < 8 { // the first message alone has it
		return errs.E(errs.Invalid, "restore", "at least 8 characters").WithField("request_id").WithHint("use a new request id for each request")
	}
	// Its audit record is applied to the snapshot: the audit log is as old as that.
	record, err := json.Marshal(identity.Restored{By: h.Node})
	if err != nil {
		return errs.E(errs.Internal, "encode "+identity.CmdRestored, "%w", err)
	}
	without := identity.Without{Keys: first.GetWithoutKeys(), Nodes: first.GetWithoutNodes(), Operators: first.GetWithoutOperators()}
	var request []byte
	if first.GetFoundedFrom() {
		if request, err = json.Marshal(without); err != nil {
			return errs.E(errs.Internal, "restore", "%w", err)
		}
	}
	done, err := h.Barn.Restore(ctx, &chunkReader{head: first.GetData(), recv: func() ([]byte, error) {
		m, err := stream.Recv()
		return m.GetData(), err
	}}, barn.Command{
		Kind: identity.CmdRestored, Version: 1, Payload: record, Principal: service.CallerOf(ctx).String(),
		RequestID: first.GetRequestId(), Request: request, Time: time.Now(),
	}, func(backup *barn.Tx, now barn.View) error {
		m := barn.Meta{Index: backup.Index(), Principal: service.CallerOf(ctx).String(), Time: time.Now()}
		if err := h.Services.FromBackup(backup); err != nil {
			return err
		}
		if !first.GetFoundedFrom() {
			then, _, err := identity.ReadCluster(backup)
			if err != nil {
				return err
			}
			if err := identity.KeepRights(backup, now, m, h.NodeGone); err != nil {
				return err
			}
			if err := s.resealBackup(backup, now, then, first.GetRecoveryKey()); err != nil {
				return err
			}
			h.Services.Restoring(backup, now)
			return lifecycle.KeepNodes(backup, now)
		}
		return identity.FoundFrom(backup, now, m, without, h.NodeGone)
	})
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.Conflict && e.Field == "request_id" && first.GetFoundedFrom() {
		return errs.E(errs.Conflict, "restore", "the cluster is back already, and something else was left out then").WithField("without").
			WithHint("revoke what is not to be trusted: runink apikey revoke ID, runink node remove NAME, runink operator revoke NAME")
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&v1.RestoreResponse{Index: done.Index})
}

// chunkReader reads a stream of messages.
type chunkReader struct {
	head []byte
	recv func() ([]byte, error)
}

func (r *chunkReader) Read(p []byte) (int, error) {
	for len(r.head) == 0 {
		var err error
		if r.head, err = r.recv(); err != nil {
			if errors.Is(err, io.EOF) {
				return 0, io.EOF
			}
			return 0, err
		}
	}
	n := copy(p, r.head)
	r.head = r.head[n:]
	return n, nil
}

// mayBackUp refuses a backup that would need two recovery keys.
func mayBackUp(v barn.View) error {
	c, _, err := identity.ReadCluster(v)
	if err != nil || c.Rotation.Old == "" || sealedWith(v, c.Rotation.Old) == "" {
		return err
	}
	return errs.E(errs.Unavailable, "back up", "the cluster's secrets are being sealed with a new key").WithHint("try again in a moment; `runink cluster status` shows when that is over")
}

// resealBackup seals the secrets of a backup with the present key, if the backup is older than that. then is the
// cluster's record in the backup.
func (s *server) resealBackup(backup *barn.Tx, now barn.View, then identity.Cluster, recovery string) error {
	const op = "restore"
	to, err := s.h.Keys.Sealing(now)
	if err != nil || then.KEK == to.ID() {
		return err
	}
	old, err := s.h.Keys.Key(then.KEK)
	if err != nil {
		if recovery == "" {
			return errs.E(errs.Denied, op, "the backup is sealed with key %s, and the cluster's secrets were rotated since: its key is %s", then.KEK, to.ID()).
				WithField("recovery_key").WithHint("give the recovery key of the backup with --recovery-key; nothing was changed")
		}
		if old, err = seal.RecoveryKEK(recovery); err != nil {
			return err
		}
		if old.ID() != then.KEK {
			return errs.E(errs.Denied, op, "the recovery key is %s, and the backup is sealed with %s", old.ID(), then.KEK).
				WithField("recovery_key").WithHint("give the recovery key that was valid when the backup was made; nothing was changed")
		}
	}
	return secrets.ResealBackup(backup, old, to)
}
