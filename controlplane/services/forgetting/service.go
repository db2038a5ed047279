// Package forgetting erases the data that a cluster stores about a person, in all the places that places.go lists.
//
// It keeps a record of each request, and repeats the request after a restore. For that it stores keyed digests, but never
// the values that identify the person.
package forgetting

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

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
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/iolock"
)

const (
	op = "forget"

	cmdRecord  = "forgetting.record"
	cmdReplace = "forgetting.replace"

	stateComplete   = "complete"
	stateIncomplete = "incomplete"
	stateUndone     = "undone"

	deletedSuffix = " (deleted)"

	maxListedPerHerd = 5000
)

// records holds one record per request, sorted by herd and then newest first. Records never expire.
const records barn.Table[*v1.Forgetting] = "/forgetting/"

// Service defines ForgettingService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	admins := service.Rule{Allow: service.AtLeast(service.Admin), Herd: service.InRequest}
	return service.Definition{
		Desc: &v1.ForgettingService_ServiceDesc,
		REST: v1.RegisterForgettingServiceHandler,
		Rules: map[string]service.Rule{
			v1.ForgettingService_Forget_FullMethodName:       admins,
			v1.ForgettingService_List_FullMethodName:         admins,
			v1.ForgettingService_Reapply_FullMethodName:      operators,
			v1.ForgettingService_PurgeReplica_FullMethodName: {Allow: []service.Role{service.Control}, Route: service.ToAny},
			v1.ForgettingService_PurgeNode_FullMethodName:    {Allow: service.NodeRoles()},
		},
		New:         func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		RunCommands: register,
		Restoring:   keepErasures,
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
		return true, cmp.Or(err, artifacts.Erase(tx, p.Old), recordReplacedPart(tx, p))
	}))
	reg.Handle(cmdReplaceTableFile, 1, barn.JSONHandler(replaceTableFile))
	since := barn.Since(feature.Erasure.Version())
	reg.Handle(cmdSubject, 1, barn.JSONAction(storeSubject), since, barn.Unaudited())
	reg.Handle(cmdStripRun, 1, barn.JSONAction(stripRun), since)
	reg.Handle(cmdReplaceInput, 1, barn.JSONAction(replaceInput), since)
	reg.Handle(cmdRedact, 1, barn.JSONAction(redactRecord), since)
	reg.Handle(cmdEraseResponses, 1, barn.JSONAction(eraseResponses), since, barn.Unaudited())
	reg.Handle(cmdPurge, 1, barn.JSONHandler(beginPurge), since)
	reg.Handle(cmdPurged, 1, barn.JSONAction(endPurge), since, barn.Unaudited())
	reg.Handle(cmdEraseUnused, 1, barn.JSONAction(eraseUnused), since)
}

// storeRecord stores a record. A new record is assigned its ID and time.
func storeRecord(tx *barn.Tx, m barn.Meta, r *v1.Forgetting) (*v1.Forgetting, error) {
	if r.Id == "" {
		r.Id, r.Time = fmt.Sprintf("%016x", math.MaxInt64-m.Time.UnixNano()), timestamppb.New(m.Time)
	}
	tx.Audit(map[string]string{"herd": r.Herd, "forgetting": r.Id, "reference": r.Reference, "state": r.State})
	return r, cmp.Or(identity.RequireHerd(tx, op, r.Herd), records.Put(tx, recordKey(r), r))
}

func recordKey(r *v1.Forgetting) string { return r.Herd + "/" + r.Id }

// markHerdDeleted relabels the records of a deleted herd. Operators can still see them, but a later herd with the
// same name cannot.
func markHerdDeleted(tx *barn.Tx, _ barn.Meta, herd string) error {
	all, err := records.List(tx, herd+"/")
	for _, r := range all {
		r.Herd = herd + deletedSuffix
		err = cmp.Or(err, records.Put(tx, herd+"/"+r.Id, r))
	}
	return err
}

type server struct {
	v1.UnimplementedForgettingServiceServer
	h    *service.Host
	runs *runs.Manager

	keyMu      iolock.Mutex // serializes the creation of the key
	reapplying iolock.Mutex
	purged     sync.Map // by node, the DesiredState.purge that its agent has last completed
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
	key, err := s.digestKey(ctx, !req.GetDryRun())
	if err != nil {
		return err
	}
	subj, err := subjectOf(req, key)
	if err != nil {
		return err
	}
	w := s.newSweep(subj, req.GetHerd(), service.CallerOf(ctx).String(), stream.Send)
	w.dryRun, w.record.Reference = req.GetDryRun(), req.GetReference()
	if err := w.checkColumns(ctx); err != nil {
		return err
	}
	if err := w.saveRecord(ctx); err != nil {
		return err
	}
	if key != nil && !w.dryRun {
		err = s.h.Propose(ctx, cmdSubject, storedSubject{Key: recordKey(w.record), Subjects: subj.values.Stored()}, "", nil)
	}
	if err == nil {
		err = w.eraseEverywhere(ctx)
	}
	if err := cmp.Or(err, w.saveRecord(ctx)); err != nil {
		return errs.Wrap(op, err)
	}
	return stream.Send(&v1.ForgetResponse{Record: w.record})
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
