package artifacts

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// pull copies a blob to this node, from another control node or from an S3 store that the cluster is leaving.
func (s *Store) pull(ctx context.Context, digest string) error {
	err := s.pullCopy(ctx, digest)
	if err == nil || ctx.Err() != nil {
		return err
	}
	v, verr := s.cfg.Barn.View(ctx, barn.Stale)
	if verr != nil {
		return verr
	}
	b, set, verr := s.Bucket(v)
	if verr != nil || b == nil || !set.MigratingAway {
		return cmp.Or(verr, err)
	}
	objectErr := s.pullObject(ctx, b, digest)
	if isNotFound(objectErr) && !isNotFound(err) {
		return err
	}
	return objectErr
}

// pullCopy copies a blob from another control node to this node.
//
// Errors: NotFound only if every other control node has confirmed that it has no copy. Otherwise the error is
// Unavailable, because an unreachable node may have a copy. The error is also Unavailable if this replica is missing
// from its own member list, because it then does not know which nodes to ask.
func (s *Store) pullCopy(ctx context.Context, digest string) error {
	const op = "pull blob"
	members := s.cfg.Members()
	inconclusive := !slices.Contains(members, s.cfg.Node)
	var diskErr error
	for _, i := range rand.Perm(len(members)) {
		if members[i] == s.cfg.Node {
			continue
		}
		conn, err := s.cfg.Peer(members[i])
		if err == nil {
			if err = s.pullFrom(ctx, conn, digest); err == nil {
				return nil
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, isLocal := errors.AsType[*fs.PathError](err); isLocal || errors.Is(err, errs.Exhausted) {
			diskErr = err
		}
		if apiCode(err) != notFound {
			inconclusive = true
			s.log.Debug("failed to pull blob", "digest", digest, "from", members[i], "err", err)
		}
	}
	if diskErr != nil {
		return errs.E(errs.Unavailable, op, "%s cannot store its copy of %s: %s", s.cfg.Node, digest, diskErr.Error()).WithHint("run `runink doctor`")
	}
	if inconclusive {
		return errs.E(errs.Unavailable, op, "no reachable control node has a copy of %s", digest).WithHint("try again when all control nodes are up")
	}
	return errs.E(errs.NotFound, op, "no control node has a copy of %s", digest).WithHint(hintLost)
}

func (s *Store) pullFrom(ctx context.Context, conn grpc.ClientConnInterface, digest string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	offset := s.disk.received(digest, "")
	download, err := apiv1.NewArtifactServiceClient(conn).Download(ctx, &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset, Local: true})
	if err != nil {
		return err
	}
	first, err := download.Recv()
	if err != nil {
		return err
	}
	pending := first.Data
	return s.receive(ctx, incoming{digest: digest, size: first.Size, offset: offset, registered: true}, func() ([]byte, error) {
		if len(pending) > 0 {
			d := pending
			pending = nil
			return d, nil
		}
		m, err := download.Recv()
		if err != nil {
			return nil, err
		}
		return m.Data, nil
	})
}
