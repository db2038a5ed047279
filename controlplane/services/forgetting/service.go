// Package forgetting deletes what a cluster keeps about a person: rows of outputs and dead letters, the state of streams,
// annotations and cached answers of language models. It keeps a record of each request, and never the values that identify the person.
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
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/internal/errs"
)

const (
	op = "forget"

	cmdRecord  = "forgetting.record"
	cmdReplace = "forgetting.replace"

	complete   = "complete"
	incomplete = "incomplete"
	undone     = "undone"

	listed = 5000
)

// records are kept for ever, by herd and then the newest first.
const records service.Table[*v1.Forgetting] = "/forgetting/"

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
		HerdDeleted: disown,
	}
}

// replacement gives a part of an output another content.
type replacement struct {
	Run  string     `json:"run"`
	Old  string     `json:"old"`
	With model.Part `json:"with"`
}

func register(reg *barn.Registry, control lifecycle.Control) {
	reg.Handle(cmdRecord, 1, service.Handler(record), barn.Since(2))
	reg.Handle(cmdReplace, 1, service.Handler(func(tx *barn.Tx, _ barn.Meta, p replacement) (bool, error) {
		tx.Audit(map[string]string{"run": p.Run, "output": p.With.Block})
		err := control.ReplacePart(tx, p.Run, p.With.Block, p.Old, p.With)
		return true, cmp.Or(err, artifacts.Erase(tx, p.Old))
	}), barn.Since(2))
}

// record stores a record, and gives a new one its id and time.
func record(tx *barn.Tx, m barn.Meta, r *v1.Forgetting) (*v1.Forgetting, error) {
	if r.Id == "" {
		r.Id, r.Time = fmt.Sprintf("%016x", math.MaxInt64-m.Time.UnixNano()), timestamppb.New(m.Time)
	}
	tx.Audit(map[string]string{"herd": r.Herd, "forgetting": r.Id, "reference": r.Reference, "state": r.State})
	return r, cmp.Or(identity.RequireHerd(tx, op, r.Herd), records.Put(tx, r.Herd+"/"+r.Id, r))
}

// disown keeps the records of a deleted herd for operators, and from a later herd with the same name.
func disown(tx *barn.Tx, _ barn.Meta, herd string) error {
	all, err := records.List(tx, herd+"/")
	for _, r := range all {
		r.Herd = herd + " (deleted)"
		err = cmp.Or(err, records.Put(tx, herd+"/"+r.Id, r))
	}
	return err
}

// keepRecords marks the records that a backup lacks, because the backup brings their subjects back.
func keepRecords(backup *barn.Tx, now barn.View) {
	now.Range(string(records), func(key string, v barn.Value) bool {
		name := key[len(records):]
		if old, _, err := records.Get(backup, name); err == nil && old.GetState() == complete {
			return true
		}
		r, _, err := records.Get(now, name)
		if err == nil {
			r.State = undone
			err = records.Put(backup, name, r)
		}
		if err != nil { // A record that cannot be read stays as it is, and List reports it.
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
	herds, counts, out := service.CallerOf(ctx).Listed(req.GetHerd()), map[string]int{}, &v1.ListForgettingsResponse{}
	return out, records.Each(v, "", func(r *v1.Forgetting) bool {
		if counts[r.Herd]++; counts[r.Herd] <= listed && (slices.Contains(herds, "") || slices.Contains(herds, r.Herd)) {
			out.Forgettings = append(out.Forgettings, r)
		}
		return true
	})
}

// Forget implements ForgettingService. The record is written first as incomplete, so that an interruption shows.
func (s *server) Forget(req *v1.ForgetRequest, stream grpc.ServerStreamingServer[v1.ForgetResponse]) error {
	ctx := stream.Context()
	who, err := subjectOf(req)
	if err != nil {
		return err
	}
	w := &sweep{server: s, subject: who, dry: req.GetDryRun(), send: stream.Send, whole: true, searched: map[string]bool{}, named: map[string]bool{}}
	w.record = &v1.Forgetting{Herd: req.GetHerd(), By: service.CallerOf(ctx).String(), Reference: req.GetReference(), Columns: req.GetColumns(), State: incomplete}
	if err := w.checkColumns(ctx); err != nil {
		return err
	}
	if err := w.keepRecord(ctx); err != nil {
		return err
	}
	// Runs are searched before annotations. In the other order, a run could commit in between and keep its annotations.
	if err = w.allRuns(ctx); err == nil {
		w.record.Annotations, err = annotations.Forget(ctx, s.h, req.GetHerd(), &who.Subject, w.dry)
	}
	for _, name := range who.cached() {
		if err == nil && !w.dry {
			var n int
			n, err = llm.Forget(ctx, s.h, req.GetHerd(), name)
			w.record.CachedAnswers += int64(n)
		}
	}
	if err == nil && w.whole {
		w.record.State = complete
	}
	if err := cmp.Or(err, w.keepRecord(ctx)); err != nil {
		return errs.Wrap(op, err)
	}
	return stream.Send(&v1.ForgetResponse{Record: w.record})
}

func (w *sweep) keepRecord(ctx context.Context) error {
	if !w.dry {
		return w.h.Propose(ctx, cmdRecord, w.record, "", w.record)
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	if _, ok, err := identity.ReadHerd(v, w.record.Herd); err != nil || ok {
		return err
	}
	return errs.E(errs.NotFound, op, "there is no herd %.80q", w.record.Herd).WithField("herd").WithHint("`runink herd list` shows the herds")
}
