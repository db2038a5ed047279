package annotations

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	opSetStore   = "set the annotation store"
	moveInterval = time.Second
)

// postgres returns the pool for the configured database, or nil if no database is configured.
func (s *server) postgres(v barn.View) (*postgres, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored, ok := v.Get(string(settings))
	if stored.Rev == s.revision {
		return s.database, nil
	}
	s.database.close()
	s.database, s.revision = nil, 0
	if !ok {
		return nil, nil
	}
	cfg, _, err := settings.Get(v, "")
	if err != nil {
		return nil, err
	}
	password, _, err := s.h.Secrets.ClusterSecret(v, passwordPath)
	if err != nil {
		return nil, err
	}
	if s.database, err = newPostgres(cfg, string(password)); err == nil {
		s.revision = stored.Rev
	}
	return s.database, err
}

func (s *server) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.database.close()
	s.database, s.revision = nil, 0
}

// databaseStore is the store for the batches in PostgreSQL. It hides the batches that the view still lists as
// embedded, so that no annotation is returned twice, and the batches of deleted herds.
type databaseStore struct {
	*postgres
	v barn.View
}

func embeddedIDs(v barn.View) (ids []int64, err error) {
	err = batches.Each(v, "", func(b *batch) bool {
		ids = append(ids, b.ID)
		return true
	})
	return ids, err
}

func (b databaseStore) each(ctx context.Context, f *filter, limit int, fn func(*row) bool) error {
	embedded, err := embeddedIDs(b.v)
	if err != nil {
		return err
	}
	pendingPurges, err := purges.List(b.v, "")
	if err != nil {
		return err
	}
	return b.postgres.each(ctx, f, embedded, pendingPurges, limit, fn)
}

// SetStore implements AnnotationService.
func (s *server) SetStore(ctx context.Context, req *v1.SetAnnotationStoreRequest) (*v1.AnnotationStore, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	p := setStorePayload{Setting: storeConfig{req.GetUrl(), req.GetCa()}, Abandon: req.GetAbandon()}
	if p.Setting.URL != "" {
		last, _, err := lastMoved.Get(v, "")
		if err != nil {
			return nil, err
		}
		db, err := newPostgres(p.Setting, req.GetPassword())
		if err != nil {
			return nil, errs.Wrap(opSetStore, err)
		}
		defer db.close()
		if p.LastMovedID, err = db.prepare(ctx, last); err != nil {
			return nil, errs.Wrap(opSetStore, err)
		}
		if p.Password, err = s.h.Secrets.Seal(v, passwordPath, []byte(req.GetPassword())); err != nil {
			return nil, err
		}
	}
	if err := s.h.Propose(ctx, cmdSetStore, p, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	s.moveErr.Store(nil)
	return s.GetStore(ctx, nil)
}

// GetStore implements AnnotationService.
func (s *server) GetStore(ctx context.Context, _ *v1.GetAnnotationStoreRequest) (*v1.AnnotationStore, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	cfg, _, err := settings.Get(v, "")
	if err != nil {
		return nil, err
	}
	out := &v1.AnnotationStore{Url: cfg.URL}
	if lastErr := s.moveErr.Load(); lastErr != nil && *lastErr != nil {
		out.Problem = (*lastErr).Error()
	}
	return out, batches.Each(v, "", func(b *batch) bool {
		out.Embedded += b.Rows
		return true
	})
}

// Lead implements service.Leader. It erases unused snapshots, merges the blobs of open batches, and moves batches to
// the database.
func (s *server) Lead(ctx context.Context) error {
	defer s.disconnect()
	for {
		err := errors.Join(s.releaseSnapshots(ctx), s.mergeAll(ctx), s.moveAll(ctx))
		if prevErr := s.moveErr.Swap(&err); err != nil && ctx.Err() == nil && (prevErr == nil || *prevErr == nil) {
			s.h.Log.Warn("cannot move annotations to their store; retrying", "err", err)
		}
		if retry.Sleep(ctx, moveInterval) != nil {
			return nil
		}
	}
}

// moveAll moves the embedded batches to the database, oldest first. Every embedded batch therefore stays newer than
// all batches in the database.
func (s *server) moveAll(ctx context.Context) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	db, err := s.postgres(v)
	if db == nil {
		return err
	}
	if err := s.purgeAll(ctx, v, db); err != nil {
		return err
	}
	stored, _ := v.Get(string(settings))
	all, err := batches.List(v, "")
	if err != nil {
		return err
	}
	for _, b := range slices.Backward(all) {
		if err := db.copyIn(ctx, s.h, b); err != nil {
			return err
		}
		var done bool
		if err := s.h.ProposeAs(ctx, principal, cmdMoved, movedPayload{batchUpdate{ID: b.ID, ExpectedContent: b.contentID()}, stored.Rev}, "", &done); err != nil || !done {
			return err
		}
	}
	return nil
}
