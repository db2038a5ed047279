package cluster

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

// Snapshot implements ClusterService.
func (s *server) Snapshot(req *v1.SnapshotRequest, stream grpc.ServerStreamingServer[v1.SnapshotChunk]) error {
	return s.snapshot(req, stream, barn.Linearizable)
}

// SnapshotReplica implements ClusterService.
func (s *server) SnapshotReplica(req *v1.SnapshotRequest, stream grpc.ServerStreamingServer[v1.SnapshotChunk]) error {
	return s.snapshot(req, stream, barn.Stale)
}

// digestsPerChunk keeps a list of artifacts below the size limit of a message.
const digestsPerChunk = 10_000

func (s *server) snapshot(req *v1.SnapshotRequest, stream grpc.ServerStreamingServer[v1.SnapshotChunk], mode barn.ReadMode) error {
	ctx := stream.Context()
	v, release, err := s.h.Blobs.Hold(ctx, mode)
	if err != nil {
		return err
	}
	defer release()
	if err := s.h.Barn.VerifyState(ctx); err != nil && mode != barn.Stale {
		return err
	}
	if err := CheckBackupAllowed(v); err != nil {
		return err
	}
	s.h.Reads.Add(ctx, service.Read{Kind: "backup", Object: "state"})
	err = v.Backup(ctx, service.ChunkWriter(func(p []byte) error {
		return stream.Send(&v1.SnapshotChunk{Data: p})
	}))
	if err != nil || !req.GetHoldArtifacts() {
		return err
	}
	if mode == barn.Stale && s.h.Barn.Leader() == "" {
		missing, err := s.h.Blobs.Missing(v)
		if err != nil {
			return err
		}
		for digests := range slices.Chunk(missing, digestsPerChunk) {
			if err := stream.Send(&v1.SnapshotChunk{MissingArtifacts: digests}); err != nil {
				return err
			}
		}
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
		return errs.E(errs.Invalid, "restore", "the request contains no snapshot: %w", err)
	}
	if len(first.GetRequestId()) < 8 { // only the first message carries the request ID
		return errs.E(errs.Invalid, "restore", "must be at least 8 characters long").WithField("request_id").WithHint("use a new request ID for each request")
	}
	record, err := json.Marshal(identity.Restored{By: h.Node})
	if err != nil {
		return errs.E(errs.Internal, "encode "+identity.CmdRestored, "%w", err)
	}
	exclusions := identity.Exclusions{Keys: first.GetWithoutKeys(), Nodes: first.GetWithoutNodes(), Operators: first.GetWithoutOperators()}
	var request []byte
	if first.GetFoundedFrom() {
		if request, err = json.Marshal(exclusions); err != nil {
			return errs.E(errs.Internal, "restore", "%w", err)
		}
	}
	content, err := s.decrypt(&chunkReader{head: first.GetData(), recv: func() ([]byte, error) {
		m, err := stream.Recv()
		return m.GetData(), err
	}}, first.GetRecoveryKey())
	if err != nil {
		return err
	}
	result, err := h.Barn.Restore(ctx, content, barn.Command{
		Kind: identity.CmdRestored, Version: 1, Payload: record, Principal: service.CallerOf(ctx).String(),
		RequestID: first.GetRequestId(), Request: request, Time: time.Now(),
	}, func(backup *barn.Tx, current barn.View) error {
		if !first.GetFoundedFrom() {
			backup.KeepAudit(current)
		}
		m := barn.Meta{Index: backup.Index(), Principal: service.CallerOf(ctx).String(), Time: time.Now()}
		if err := h.Services.FromBackup(backup); err != nil {
			return err
		}
		if !first.GetFoundedFrom() {
			backupCluster, _, err := identity.ReadCluster(backup)
			if err != nil {
				return err
			}
			if err := identity.KeepPermissions(backup, current, m, h.NodeGone); err != nil {
				return err
			}
			if err := s.resealBackup(backup, current, backupCluster, first.GetRecoveryKey()); err != nil {
				return err
			}
			h.Services.Restoring(backup, current)
			return errors.Join(site.RestartMeters(backup), lifecycle.KeepNodes(backup, current))
		}
		if err := h.Services.Recovering(backup); err != nil {
			return err
		}
		return identity.BootstrapFrom(backup, current, m, exclusions, h.NodeGone)
	})
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.Conflict && e.Field == "request_id" && first.GetFoundedFrom() {
		return errs.E(errs.Conflict, "restore", "the cluster was already restored, with different exclusions").WithField("without").
			WithHint("revoke any untrusted credentials with `runink apikey revoke ID`, `runink node remove NAME` or `runink operator revoke NAME`")
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&v1.RestoreResponse{Index: result.Index})
}

// decrypt returns the content of a backup, which need not be encrypted.
func (s *server) decrypt(file io.Reader, recoveryKey string) (io.Reader, error) {
	r := bufio.NewReader(file)
	header, err := backupstore.ReadHeader(r)
	if err != nil || header == nil {
		return r, err
	}
	if kek, err := s.h.Keys.Key(header.KeyID); err == nil {
		return backupstore.KeyOf(kek).Content(header, r)
	}
	key, err := backupstore.RecoveryKey(header.KeyID, recoveryKey)
	if err != nil {
		return nil, err
	}
	return key.Content(header, r)
}

// chunkReader adapts a stream of messages to an io.Reader.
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

// CheckBackupAllowed rejects a backup while secrets are being resealed with a new key, because restoring such a
// backup would require both the old and the new recovery key.
func CheckBackupAllowed(v barn.View) error {
	c, ok, err := identity.ReadCluster(v)
	if err == nil && !ok {
		return errs.E(errs.Unavailable, "back up", "this control node has no state").WithHint("choose another one with --address")
	}
	if err != nil || c.Rotation.Old == "" || sealedWith(v, c.Rotation.Old) == "" {
		return err
	}
	return errs.E(errs.Unavailable, "back up", "the cluster's secrets are being resealed with a new key").WithHint("try again in a moment; `runink cluster status` shows when the rotation has finished, which needs a leader")
}

// resealBackup reseals a backup's secrets with the current key if the backup predates that key. backupCluster is the
// cluster record in the backup.
func (s *server) resealBackup(backup *barn.Tx, current barn.View, backupCluster identity.Cluster, recoveryKey string) error {
	const op = "restore"
	currentKey, err := s.h.Keys.Sealing(current)
	if err != nil || backupCluster.KEK == currentKey.ID() {
		return err
	}
	backupKey, err := s.h.Keys.Key(backupCluster.KEK)
	if err != nil {
		if recoveryKey == "" {
			return errs.E(errs.Denied, op, "the backup is sealed with key %s, but the cluster has since rotated to key %s", backupCluster.KEK, currentKey.ID()).
				WithField("recovery_key").WithHint("pass the backup's recovery key with --recovery-key; nothing was changed")
		}
		if backupKey, err = seal.RecoveryKEK(recoveryKey); err != nil {
			return err
		}
		if backupKey.ID() != backupCluster.KEK {
			return errs.E(errs.Denied, op, "the recovery key is %s, but the backup is sealed with %s", backupKey.ID(), backupCluster.KEK).
				WithField("recovery_key").WithHint("pass the recovery key that was valid when the backup was made; nothing was changed")
		}
	}
	return secrets.ResealBackup(backup, backupKey, currentKey)
}
