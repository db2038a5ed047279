// Package forgetting erases the data that a cluster stores about a person: rows in outputs, tables and dead-letter
// files, stream state, annotations, and cached answers from language models. It keeps a record of each request, but never
// stores the values that identify the person.
package forgetting

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/internal/errs"
)

const (
	op = "forget"

	cmdRecord  = "forgetting.record"
	cmdReplace = "forgetting.replace"

	stateComplete   = "complete"
	stateIncomplete = "incomplete"
	stateUndone     = "undone"

	maxListedPerHerd = 5000
)

// records holds one record per request, sorted by herd and then newest first. Records never expire.
const records barn.Table[*v1.Forgetting] = "/forgetting/"

// Service defines ForgettingService.
func Service() service.Definition {
	admins := service.Rule{Allow: service.AtLeast(service.Admin), Herd: service.InRequest}
	return service.Definition{
		Desc: &v1.ForgettingService_ServiceDesc,
		REST: v1.RegisterForgettingServiceHandler,
		Rules: map[string]service.Rule{
			v1.ForgettingService_Forget_FullMethodName: admins,
			v1.ForgettingService_List_FullMethodName:   admins,
		},
		New:         func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		RunCommands: register,
		Restoring:   keepRecords,
		HerdDeleted: markHerdDeleted,
	}
}

// replacePayload is the payload of cmdReplace, which replaces the content of one part of an output.
type replacePayload struct {
	Run  string     `json:"run"`
	Old  string     `json:"old"`
	With model.Part `json:"with"`
}

func register(reg *barn.Registry, control lifecycle.Control) {
	reg.Handle(cmdRecord, 1, barn.JSONHandler(storeRecord))
	reg.Handle(cmdReplace, 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, p replacePayload) (bool, error) {
		tx.Audit(map[string]string{"run": p.Run, "output": p.With.Block})
		err := control.ReplacePart(tx, p.Run, p.With.Block, p.Old, p.With)
		return true, cmp.Or(err, artifacts.Erase(tx, p.Old))
	}))
	reg.Handle(cmdReplaceTableFile, 1, barn.JSONHandler(replaceTableFile))
}

// storeRecord stores a record. A new record is assigned its ID and time.
func storeRecord(tx *barn.Tx, m barn.Meta, r *v1.Forgetting) (*v1.Forgetting, error) {
	if r.Id == "" {
		r.Id, r.Time = fmt.Sprintf("%016x", math.MaxInt64-m.Time.UnixNano()), timestamppb.New(m.Time)
	}
	tx.Audit(map[string]string{"herd": r.Herd, "forgetting": r.Id, "reference": r.Reference, "state": r.State})
	return r, cmp.Or(identity.RequireHerd(tx, op, r.Herd), records.Put(tx, r.Herd+"/"+r.Id, r))
}

// markHerdDeleted relabels the records of a deleted herd. Operators can still see them, but a later herd with the
// same name cannot.
func markHerdDeleted(tx *barn.Tx, _ barn.Meta, herd string) error {
	all, err := records.List(tx, herd+"/")
	for _, r := range all {
		r.Herd = herd + " (deleted)"
		err = cmp.Or(err, records.Put(tx, herd+"/"+r.Id, r))
	}
	return err
}

// keepRecords carries the current records over into a restored backup. A request that was made or completed after
// the backup was taken is marked as undone, because the restore brings the subject's data back.
func keepRecords(backup *barn.Tx, current barn.View) {
	current.Range(string(records), func(key string, v barn.Value) bool {
		name := key[len(records):]
		if old, _, err := records.Get(backup, name); err == nil && old.GetState() == stateComplete {
			return true
		}
		r, _, err := records.Get(current, name)
		if err == nil {
			r.State = stateUndone
			err = records.Put(backup, name, r)
		}
		if err != nil { // Copy an unreadable record unchanged; List will report the error.
			backup.Put(key, v.Data)
		}
		return true
	})
}

type server struct {
	v1.UnimplementedForgettingServiceServer
	h    *service.Host
	runs *runs.Manager
}

// List implements ForgettingService.
func (s *server) List(ctx context.Context, req *v1.ListForgettingsRequest) (*v1.ListForgettingsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	herds, counts, out := service.CallerOf(ctx).HerdsToList(req.GetHerd()), map[string]int{}, &v1.ListForgettingsResponse{}
	return out, records.Each(v, "", func(r *v1.Forgetting) bool {
		counts[r.Herd]++
		if counts[r.Herd] <= maxListedPerHerd && (slices.Contains(herds, "") || slices.Contains(herds, r.Herd)) {
			out.Forgettings = append(out.Forgettings, r)
		}
		return true
	})
}

// Forget implements ForgettingService. The record is first written as incomplete, so that an interrupted request
// remains visible.
func (s *server) Forget(req *v1.ForgetRequest, stream grpc.ServerStreamingServer[v1.ForgetResponse]) error {
	ctx := stream.Context()
	subj, err := subjectOf(req)
	if err != nil {
		return err
	}
	w := &sweep{server: s, subject: subj, dryRun: req.GetDryRun(), send: stream.Send, complete: true, searched: map[string]bool{}, reportedSinks: map[string]bool{}}
	w.record = &v1.Forgetting{Herd: req.GetHerd(), By: service.CallerOf(ctx).String(), Reference: req.GetReference(), Columns: req.GetColumns(), State: stateIncomplete}
	if err := w.checkColumns(ctx); err != nil {
		return err
	}
	if err := w.saveRecord(ctx); err != nil {
		return err
	}
	// The runs must be searched before the annotations. In the opposite order, a run could commit between the two
	// searches and its annotations would be missed.
	if err = w.searchAll(ctx); err == nil {
		w.record.Annotations, err = annotations.Forget(ctx, s.h, req.GetHerd(), &subj.Subject, w.dryRun)
	}
	if err == nil && (w.foundInTables || w.record.Annotations > 0) {
		err = w.reportLateReaders(ctx)
	}
	for _, name := range subj.cacheNames() {
		if err == nil && !w.dryRun {
			var n int
			n, err = llm.Forget(ctx, s.h, req.GetHerd(), name)
			w.record.CachedAnswers += int64(n)
		}
	}
	if err == nil && w.complete {
		w.record.State = stateComplete
	}
	if err := cmp.Or(err, w.saveRecord(ctx)); err != nil {
		return errs.Wrap(op, err)
	}
	if err := w.reportBackups(ctx); err != nil {
		return err
	}
	return stream.Send(&v1.ForgetResponse{Record: w.record})
}

func (w *sweep) reportBackups(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	remains, err := backups.Retention(v)
	if err != nil || remains == "" {
		return err
	}
	return w.send(&v1.ForgetResponse{Place: "automatic backups", Remains: remains})
}

func (w *sweep) saveRecord(ctx context.Context) error {
	if !w.dryRun {
		return w.h.Propose(ctx, cmdRecord, w.record, "", w.record)
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	if _, ok, err := identity.ReadHerd(v, w.record.Herd); err != nil || ok {
		return err
	}
	return errs.E(errs.NotFound, op, "herd %.80q not found", w.record.Herd).WithField("herd").WithHint("list the herds with `runink herd list`")
}
