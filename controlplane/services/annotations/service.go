// Package annotations stores and searches the annotations that models, steps and users attach to data.
//
// Annotations arrive in batches. A batch is either one part of a run's annotations output or the contents of one Add
// call. In the embedded store, a batch is a blob on a majority of the control nodes plus a record in Barn, which is
// written when the run commits. If an operator has configured a PostgreSQL database, the leader moves the batches
// there, oldest first. A query reads the embedded store and then the database, so an annotation is visible as soon
// as it is committed and no run has to wait for the database.
package annotations

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/iolock"
	"github.com/runink/runink/internal/slicesx"
)

const (
	opList = "list annotations"

	defaultPageSize = 100
	maxPageBytes    = 2 << 20 // a page ends after the annotation that takes it over this size
)

// Service defines AnnotationService.
func Service() service.Definition {
	inHerd := func(minRole service.Role) service.Rule {
		return service.Rule{Allow: service.AtLeast(minRole), Herd: service.InRequest}
	}
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.AnnotationService_ServiceDesc,
		REST: v1.RegisterAnnotationServiceHandler,
		Rules: map[string]service.Rule{
			v1.AnnotationService_List_FullMethodName:     inHerd(service.Viewer),
			v1.AnnotationService_Add_FullMethodName:      inHerd(service.Runner),
			v1.AnnotationService_Delete_FullMethodName:   inHerd(service.Admin),
			v1.AnnotationService_SetStore_FullMethodName: operators,
			v1.AnnotationService_GetStore_FullMethodName: operators,
			v1.AnnotationService_Snapshot_FullMethodName: {Allow: service.NodeRoles()},
		},
		New:          func(h *service.Host, r *runs.Manager) any { return newServer(h, r) },
		Commands:     register,
		RunCommitted: insertRunBatches,
		HerdDeleted:  clearHerd,
		Restoring:    keepDatabase,
	}
}

// store is a storage backend for annotations.
type store interface {
	// each calls fn for the matching annotations in ID order. It stops when fn returns false or after limit
	// annotations.
	each(ctx context.Context, f *filter, limit int, fn func(*row) bool) error
}

type server struct {
	v1.UnimplementedAnnotationServiceServer
	h    *service.Host
	runs *runs.Manager

	summaries summaryCache
	moveErr   atomic.Pointer[error] // error from the last move

	snapshotting iolock.Mutex

	mu       sync.Mutex
	database *postgres // connection pool for the database settings with the revision below, or nil
	revision uint64
}

func newServer(h *service.Host, r *runs.Manager) *server { return &server{h: h, runs: r} }

// stores returns the stores in ascending order of annotation ID: first the embedded store, then the database if one
// is configured.
func (s *server) stores(v barn.View) ([]store, error) {
	stores := []store{embeddedStore{s.h, v, &s.summaries}}
	db, err := s.postgres(v)
	if db != nil {
		stores = append(stores, databaseStore{db, v})
	}
	return stores, err
}

// List implements AnnotationService.
func (s *server) List(ctx context.Context, req *v1.ListAnnotationsRequest) (*v1.ListAnnotationsResponse, error) {
	caller := service.CallerOf(ctx)
	f, err := newFilter(caller.HerdsToList(req.GetHerd()), req.GetFilter())
	if err != nil {
		return nil, err
	}
	f.masked = slicesx.Without(f.herds, caller.CanReadPersonalData)
	if token := req.GetPageToken(); token != "" {
		if f.after, err = parseID("page_token", token); err != nil {
			return nil, err
		}
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if herd := req.GetHerd(); herd != "" {
		if err := identity.RequireHerd(v, opList, herd); err != nil {
			return nil, err
		}
	}
	for _, herd := range f.herds {
		s.h.Reads.Add(ctx, service.Read{Herd: herd, Kind: "annotations", Object: "annotations", Masked: slices.Contains(f.masked, herd)})
	}
	stores, err := s.stores(v)
	if err != nil {
		return nil, err
	}
	out, remaining, size := &v1.ListAnnotationsResponse{}, int(req.GetPageSize()), 0
	if remaining == 0 {
		remaining = defaultPageSize
	}
	for _, backend := range stores {
		err := backend.each(ctx, f, remaining+1, func(r *row) bool {
			if remaining == 0 || size > maxPageBytes {
				out.NextPageToken = out.Annotations[len(out.Annotations)-1].Id
				return false
			}
			out.Annotations = append(out.Annotations, r.toAPI())
			remaining, size = remaining-1, size+len(r.Value)+len(r.Ref.Record)+len(r.Ref.Dataset)
			return true
		})
		if err != nil || out.NextPageToken != "" {
			return out, errs.Wrap(opList, err)
		}
	}
	if f.run != "" && len(out.Annotations) == 0 {
		return out, s.requireRun(ctx, v, stores, f)
	}
	return out, nil
}

// requireRun returns NotFound if the filter's run does not exist in any of the filter's herds. A deleted run still
// counts as existing while it has annotations.
func (s *server) requireRun(ctx context.Context, v barn.View, stores []store, f *filter) error {
	herd, err := s.runs.HerdOf(v, f.run)
	if err != nil && errs.KindOf(err) != errs.NotFound {
		return err
	}
	known := err == nil && f.matchesHerd(herd)
	for _, backend := range stores {
		if known {
			break
		}
		if err := backend.each(ctx, &filter{herds: f.herds, run: f.run}, 1, func(*row) bool { known = true; return false }); err != nil {
			return errs.Wrap(opList, err)
		}
	}
	if known {
		return nil
	}
	where := ""
	if !f.matchesHerd("") {
		where = " in herd " + strings.Join(f.herds, " or ")
	}
	return errs.E(errs.NotFound, opList, "run %.80q not found%s", f.run, where).WithField("run").WithHint("list the run IDs with `runink ps --all`")
}

// Add implements AnnotationService.
func (s *server) Add(ctx context.Context, req *v1.AddAnnotationsRequest) (*v1.AddAnnotationsResponse, error) {
	const op = "add annotations"
	b := batch{Herd: req.GetHerd(), Run: req.GetRun(), Author: service.CallerOf(ctx).String(), Rows: int64(len(req.GetAnnotations()))}
	if b.Run != "" {
		v, err := s.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return nil, err
		}
		run, err := s.runs.Get(v, b.Run)
		if err != nil && errs.KindOf(err) != errs.NotFound {
			return nil, err
		}
		if run.GetHerd() != b.Herd {
			return nil, errs.E(errs.NotFound, op, "herd %s has no run %.80q", b.Herd, b.Run).WithField("run").WithHint("list the runs with `runink ps --all`")
		}
		b.Pipeline = run.GetName()
	}
	var lines bytes.Buffer
	now := time.Now()
	for i, input := range req.GetAnnotations() {
		a, err := fromAPI(input, b.Run, now)
		if err == nil {
			err = json.NewEncoder(&lines).Encode(a)
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithField(fmt.Sprintf("annotations[%d]", i))
		}
	}
	release, err := s.h.ReserveBlob(ctx, b.Herd, "", int64(lines.Len()))
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	defer release()
	b.Digest, _, err = s.h.WriteBlob(ctx, b.Herd, func(w io.Writer) error {
		_, err := lines.WriteTo(w)
		return err
	})
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := s.h.Propose(ctx, cmdAdd, b, req.GetRequestId(), &b.ID); err != nil {
		return nil, err
	}
	out := &v1.AddAnnotationsResponse{}
	for line := range b.Rows {
		out.Ids = append(out.Ids, rowID{b.ID, line + 1}.String())
	}
	return out, nil
}

// Delete implements AnnotationService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteAnnotationsRequest) (*v1.DeleteAnnotationsResponse, error) {
	const op = "delete annotations"
	f, err := newFilter([]string{req.GetHerd()}, req.GetFilter())
	if err != nil {
		return nil, err
	}
	if f.selectsAll() != req.GetAll() {
		return nil, errs.E(errs.Invalid, op, "exactly one of filter and all is required").WithField("filter").WithHint("specify an ID, a run, a dataset or a type")
	}
	// Write the audit record first. The command returns the ID of the newest batch, and only that batch and older
	// batches are searched. A retried request gets the same ID, so it does not delete annotations that were added
	// after the first attempt.
	if err := s.h.Propose(ctx, cmdDelete, deletePayload{req.GetHerd(), strings.TrimSpace(req.GetFilter().String())}, req.GetRequestId(), &f.after.batch); err != nil {
		return nil, err
	}
	n, err := s.remove(ctx, f)
	return &v1.DeleteAnnotationsResponse{Deleted: n}, errs.Wrap(op, err)
}

// remove deletes the matching annotations from both stores and returns how many it deleted. It starts with the
// embedded store, because a batch may move from there to the database in the meantime. A batch that is being moved
// exists in both stores and is counted once.
func (s *server) remove(ctx context.Context, f *filter) (int64, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return 0, err
	}
	n, counted, err := embeddedStore{s.h, v, &s.summaries}.remove(ctx, f)
	if err != nil {
		return n, err
	}
	if v, err = s.h.Barn.View(ctx, barn.Linearizable); err != nil {
		return n, err
	}
	db, err := s.postgres(v)
	if db == nil {
		return n, err
	}
	stillEmbedded, err := embeddedIDs(v) // The database may hold stale copies of these batches; their rows must not be counted.
	if err != nil {
		return n, err
	}
	removedFromDB, err := db.remove(ctx, f, append(counted, stillEmbedded...))
	return n + removedFromDB, err
}
