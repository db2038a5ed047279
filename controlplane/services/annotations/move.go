package annotations

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const (
	opSetStore = "set the store of annotations"
	moveEvery  = time.Second
)

// postgres returns the database of the present setting, or nil if there is none.
func (s *server) postgres(v barn.View) (*postgres, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored, ok := v.Get(string(settings))
	if stored.Rev == s.revision {
		return s.database, nil
	}
	s.database.close()
	if s.database, s.revision = nil, 0; !ok {
		return nil, nil
	}
	set, _, err := settings.Get(v, "")
	if err != nil {
		return nil, err
	}
	password, _, err := s.h.Secrets.Own(v, passwordPath)
	if err != nil {
		return nil, err
	}
	if s.database, err = newPostgres(set, string(password)); err == nil {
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

// behind is the database without the batches that a view still lists as embedded, so that none is listed twice, and
// without those of deleted herds.
type behind struct {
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

func (b behind) each(ctx context.Context, f *filter, limit int, fn func(*row) bool) error {
	waiting, err := embeddedIDs(b.v)
	if err != nil {
		return err
	}
	gone, err := purges.List(b.v, "")
	if err != nil {
		return err
	}
	return b.postgres.each(ctx, f, waiting, gone, limit, fn)
}

// SetStore implements AnnotationService.
func (s *server) SetStore(ctx context.Context, req *v1.SetAnnotationStoreRequest) (*v1.AnnotationStore, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	p := newStore{Setting: setting{req.GetUrl(), req.GetCa()}, Abandon: req.GetAbandon()}
	if p.Setting.URL != "" {
		last, _, err := moves.Get(v, "")
		if err != nil {
			return nil, err
		}
		db, err := newPostgres(p.Setting, req.GetPassword())
		if err != nil {
			return nil, errs.Wrap(opSetStore, err)
		}
		defer db.close()
		if p.Has, err = db.prepare(ctx, last); err != nil {
			return nil, errs.Wrap(opSetStore, err)
		}
		if p.Password, err = s.h.Secrets.Seal(v, passwordPath, []byte(req.GetPassword())); err != nil {
			return nil, err
		}
	}
	if err := s.h.Propose(ctx, cmdSetStore, p, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	s.problem.Store(nil)
	return s.GetStore(ctx, nil)
}

// GetStore implements AnnotationService.
func (s *server) GetStore(ctx context.Context, _ *v1.GetAnnotationStoreRequest) (*v1.AnnotationStore, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	set, _, err := settings.Get(v, "")
	if err != nil {
		return nil, err
	}
	out := &v1.AnnotationStore{Url: set.URL}
	if problem := s.problem.Load(); problem != nil && *problem != nil {
		out.Problem = (*problem).Error()
	}
	return out, batches.Each(v, "", func(b *batch) bool {
		out.Embedded += b.Rows
		return true
	})
}

// Lead implements service.Leader. It joins the blobs of batches, and moves batches to the database.
func (s *server) Lead(ctx context.Context) error {
	defer s.disconnect()
	for {
		err := errors.Join(s.joinAll(ctx), s.moveAll(ctx))
		if before := s.problem.Swap(&err); err != nil && ctx.Err() == nil && (before == nil || *before == nil) {
			s.h.Log.Warn("annotations wait for their store", "err", err)
		}
		select {
		case <-time.After(moveEvery):
		case <-ctx.Done():
			return nil
		}
	}
}

// moveAll moves the oldest batch first, which keeps all embedded batches newer than those of the database.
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
		if err := s.h.ProposeAs(ctx, principal, cmdMoved, move{change{ID: b.ID, Read: b.content()}, stored.Rev}, "", &done); err != nil || !done {
			return err
		}
	}
	return nil
}
