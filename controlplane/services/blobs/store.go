package blobs

import (
	"context"
	"crypto/rand"
	"errors"
	"path"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const opMove = "move the store"

// storeTimeout is how long the S3 store or a control node may take to respond during an operator's request.
const storeTimeout = 20 * time.Second

// keepStore preserves the current store settings during a restore, because the blobs are in that store.
func keepStore(backup *barn.Tx, current barn.View) {
	backup.ReplaceAll(current, artifacts.SettingKey)
	secrets.KeepClusterSecrets(backup, current, artifacts.KeysPath)
}

func (s *server) GetStore(ctx context.Context, _ *v1.GetBlobStoreRequest) (*v1.BlobStore, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	b, setting, err := s.h.Blobs.Bucket(v)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return &v1.BlobStore{Backlogs: s.backlogs(ctx, v.Index())}, nil
	}
	out := &v1.BlobStore{
		Uri: setting.URI(""), Endpoint: setting.Endpoint, Region: setting.Region, Leaving: setting.MigratingAway, Inherited: setting.Inherited,
		Backlogs: s.backlogs(ctx, v.Index()),
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := b.CheckMarker(ctx); err != nil {
		out.Problem, out.Hint = err.Error(), errs.HintOf(err)
	}
	return out, nil
}

func (s *server) Backlog(ctx context.Context, req *v1.BlobBacklogRequest) (*v1.BlobBacklog, error) {
	return s.h.Blobs.Backlog(ctx, req.Upto)
}

// backlogs queries all control nodes. It returns an entry for each node that still has blobs to move or does not
// respond.
func (s *server) backlogs(ctx context.Context, upto uint64) (pending []*v1.BlobBacklog) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	members := s.h.Peers.Members()
	all := make([]*v1.BlobBacklog, len(members))
	var wg sync.WaitGroup
	for i, node := range members {
		wg.Go(func() {
			var err error
			if all[i], err = s.backlogOf(ctx, node, upto); err != nil {
				all[i] = &v1.BlobBacklog{Node: node, Problem: "the node does not respond: " + err.Error(), Hint: "start that control node, or remove it with `runink cluster remove-member`"}
			}
		})
	}
	wg.Wait()
	for _, b := range all {
		if b.Blobs > 0 || b.Problem != "" {
			pending = append(pending, b)
		}
	}
	return pending
}

func (s *server) backlogOf(ctx context.Context, node string, upto uint64) (*v1.BlobBacklog, error) {
	if node == s.h.Node {
		return s.h.Blobs.Backlog(ctx, upto)
	}
	conn, err := s.h.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	return v1.NewArtifactServiceClient(conn).Backlog(ctx, &v1.BlobBacklogRequest{Upto: upto})
}

func (s *server) SetStore(ctx context.Context, req *v1.SetBlobStoreRequest) (*v1.BlobStore, error) {
	if err := s.changeStore(ctx, req); err != nil {
		return nil, err
	}
	return s.GetStore(ctx, nil)
}

func (s *server) changeStore(ctx context.Context, req *v1.SetBlobStoreRequest) error {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	setting, rev, err := artifacts.ReadSetting(v)
	if err != nil {
		return err
	}
	principal := service.CallerOf(ctx).String()
	switch {
	case req.Uri != "embedded":
		if setting, err = s.probeStore(ctx, req, setting); err != nil {
			return err
		}
		if _, err := s.h.Secrets.Put(ctx, principal, req.RequestId+"/secret", secrets.Cluster, artifacts.KeysPath, []byte(req.Credentials)); err != nil {
			return err
		}
	case req.Endpoint+req.Region+req.Ca+req.Credentials != "":
		return errs.E(errs.Invalid, opMove, "the embedded store does not take an endpoint, region, CA or credentials").WithField("uri").WithHint("omit these options")
	case setting == nil || setting.MigratingAway && !req.Abandon:
		return nil
	case req.Abandon:
		return s.detachStore(ctx, principal, req.RequestId, rev)
	default:
		setting.MigratingAway = true
	}
	return s.h.Propose(ctx, artifacts.CmdSetStore, artifacts.StoreChange{To: setting, Rev: rev}, req.RequestId, nil)
}

// probeStore probes the store in the request and returns the resulting setting. A cluster that already uses an S3
// store accepts only that store or a copy of it, because objects are never moved directly between S3 stores.
func (s *server) probeStore(ctx context.Context, req *v1.SetBlobStoreRequest, current *artifacts.Setting) (*artifacts.Setting, error) {
	if req.Abandon {
		return nil, errs.E(errs.Invalid, opMove, "abandon is valid only when moving to the embedded store").WithField("abandon").WithHint("omit this option")
	}
	location, err := bucket.ParseLocation(req.Uri, req.Endpoint, req.Region, req.Ca)
	if err != nil {
		return nil, err
	}
	keys, err := bucket.ParseKeys(req.Credentials)
	if err != nil {
		return nil, err
	}
	setting := &artifacts.Setting{Location: location, ID: strings.ToLower(rand.Text()[:12])}
	if current != nil {
		setting.ID = current.ID
	}
	if path.Base(setting.Folder) != setting.ID { // The operator may pass the directory as GetStore reports it, with the ID already appended.
		setting.Folder = path.Join(setting.Folder, setting.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	b := s.h.Blobs.BucketAt(setting.Location, keys)
	if current != nil {
		if err = b.CheckMarker(ctx); errors.Is(err, errs.NotFound) {
			return nil, errs.E(errs.Invalid, opMove, "the blobs are stored in %s, and %s is not a copy of that directory", current.URI(""), setting.URI("")).WithField("uri").
				WithHint("to switch to another S3 store, run `runink cluster store move embedded` first")
		}
	}
	if err == nil {
		err = b.Probe(ctx)
	}
	if err != nil {
		// Do not return Unavailable, because clients would retry the request.
		return nil, errs.E(errs.Invalid, opMove, "nothing was changed: %s", err.Error()).WithHint("%s", errs.HintOf(err))
	}
	return setting, nil
}

// detachStore removes the S3 store's settings and credentials from the cluster. The caller must hold s.storeMu.
func (s *server) detachStore(ctx context.Context, principal, requestID string, rev uint64) error {
	if err := s.h.ProposeAs(ctx, principal, artifacts.CmdSetStore, artifacts.StoreChange{Rev: rev}, requestID, nil); err != nil {
		return err
	}
	return s.h.Secrets.Delete(ctx, principal, rand.Text(), secrets.Cluster, artifacts.KeysPath)
}

// Lead garbage-collects the S3 store and completes any move to the embedded store.
func (s *server) Lead(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.h.Blobs.SweepObjects(ctx) })
	g.Go(func() error { return s.h.Blobs.SweepScratch(ctx, isRunning) })
	g.Go(func() error {
		for ctx.Err() == nil {
			if err := s.finishMoveToEmbedded(ctx); err != nil && !errors.Is(err, barn.ErrCompacted) {
				return err
			}
		}
		return nil
	})
	return g.Wait()
}

// finishMoveToEmbedded completes a move from the S3 store to the embedded store: it waits until every control node
// has every blob and no slice has temporary files there, and then detaches the S3 store. If no move is in progress, it only waits for the store setting to
// change.
func (s *server) finishMoveToEmbedded(ctx context.Context) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	setting, rev, err := artifacts.ReadSetting(v)
	if err != nil {
		return err
	}
	if setting == nil || !setting.MigratingAway {
		w, err := s.h.Barn.Watch(ctx, artifacts.SettingKey, v.Cursor())
		if err == nil {
			_, _, err = w.Next(ctx)
		}
		return err
	}
	// Wait for temporary blobs to expire, so that no command can adopt a blob that exists only in the S3 store.
	retry.Sleep(ctx, s.h.Blobs.TemporaryTTL())
	for upto := uint64(0); ; retry.Sleep(ctx, s.h.TimeScale.Apply(2*time.Second)) {
		if v, err = s.h.Barn.View(ctx, barn.Linearizable); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if current, _ := v.Get(artifacts.SettingKey); current.Rev != rev {
			return nil
		}
		if upto == 0 {
			upto = v.Index()
		}
		if len(s.backlogs(ctx, upto)) == 0 && !s.h.Blobs.HasScratchOwners() {
			s.storeMu.Lock()
			defer s.storeMu.Unlock()
			return s.detachStore(ctx, service.ClusterPrincipal, "", rev)
		}
	}
}
