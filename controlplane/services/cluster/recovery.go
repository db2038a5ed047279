package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdRecover = "identity.recover" // The audit log keeps the records with this prefix for longer.
	opRecover  = "recover cluster"

	lastRecovery barn.Table[recovery] = "/recovery" // a single value
)

// recovery is the payload of cmdRecover, and its record.
type recovery struct {
	RequestID        string        `json:"request_id"`
	Survivor         identity.Node `json:"survivor"`
	GivenUp          []string      `json:"given_up"`
	LastChange       time.Time     `json:"last_change,omitzero"`
	MissingArtifacts int           `json:"missing_artifacts"`
}

func (r recovery) message() *v1.RecoverResponse {
	out := &v1.RecoverResponse{GivenUp: r.GivenUp, MissingArtifacts: int64(r.MissingArtifacts)}
	if !r.LastChange.IsZero() {
		out.LastChange = timestamppb.New(r.LastChange)
	}
	return out
}

// RegisterRecovery registers the command of a recovery, which involves all services. The survivor may lack the latest
// changes, so its state is treated like a backup.
func RegisterRecovery(reg *barn.Registry, services service.Set, removeNode identity.RemoveNodeFunc) {
	reg.Handle(cmdRecover, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, r recovery) (_ struct{}, err error) {
		if err := errors.Join(services.FromBackup(tx), services.Recovering(tx)); err != nil {
			return struct{}{}, err
		}
		if r.GivenUp, err = identity.GiveUpControlNodes(tx, m, r.Survivor, removeNode); err != nil {
			return struct{}{}, err
		}
		tx.Audit(map[string]string{
			"node": r.Survivor.Name, "given_up": strings.Join(r.GivenUp, ","),
			"last_change": r.LastChange.UTC().Format(time.RFC3339), "missing_artifacts": fmt.Sprint(r.MissingArtifacts),
		})
		return struct{}{}, lastRecovery.Put(tx, "", r)
	}))
}

// Recover implements ClusterService.
func (s *server) Recover(ctx context.Context, req *v1.RecoverRequest) (*v1.RecoverResponse, error) {
	h := s.h
	starting := len(h.Barn.Members()) == 1 && !h.Barn.IsLeader()
	v, err := h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	last, _, err := lastRecovery.Get(v, "")
	switch {
	case err != nil:
		return nil, err
	case last.RequestID == req.RequestId:
		return last.message(), nil
	case starting && h.Barn.Members()[0].ID == h.Barn.ID():
		return nil, errs.E(errs.Unavailable, opRecover, "%s is starting as the only control node", h.Node).WithHint("check `runink cluster status`")
	case req.Node != h.Node && h.Barn.Leader() == "":
		return nil, errs.E(errs.Conflict, opRecover, "the control node that responds is %s, not %s", h.Node, req.Node).WithField("node").
			WithHint("name the surviving node; if there are several, choose one with --address")
	}
	r, err := s.planRecovery(ctx, v)
	if err != nil {
		return nil, err
	}
	r.RequestID = req.RequestId
	payload, err := json.Marshal(r)
	if err != nil {
		return nil, errs.E(errs.Internal, opRecover, "%w", err)
	}
	change := &barn.Recovery{Address: replica.RaftAddresses(r.Survivor)[0], Command: barn.Command{
		Kind: cmdRecover, Version: 1, Payload: payload, Principal: service.CallerOf(ctx).String(), Time: time.Now(),
	}}
	if err := h.Barn.RehearseRecovery(change); err != nil || req.DryRun {
		return r.message(), err
	}
	h.Recover(change)
	return nil, errs.E(errs.Unavailable, opRecover, "%s is restarting as the only control node", h.Node).WithHint("check `runink cluster status`")
}

// planRecovery checks that this replica is alone, and finds out what it lacks.
func (s *server) planRecovery(ctx context.Context, v barn.View) (r recovery, err error) {
	if err := s.checkLeaderless(); err != nil {
		return r, err
	}
	if maxStateVersion(s.h, v) < barn.MinStateVersion {
		return r, errs.E(errs.Conflict, opRecover, "a recovery would raise the state version, but this node may still roll back its upgrade").
			WithHint("use `runink cluster snapshot --stale` and `runink cluster bootstrap --from`")
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return r, err
	}
	var checks errgroup.Group
	for _, n := range nodes {
		if n.Name == s.h.Node {
			r.Survivor = n
			continue
		}
		r.GivenUp = append(r.GivenUp, n.Name)
		checks.Go(func() error { return s.checkSilent(ctx, n) })
	}
	if err := checks.Wait(); err != nil {
		return r, err
	}
	if r.Survivor.RaftID != s.h.Barn.ID() || len(r.Survivor.Addresses) == 0 {
		return r, errs.E(errs.Conflict, opRecover, "%s was removed, or has not received the cluster's state", s.h.Node).
			WithHint("recover from another control node, or from a backup with `runink cluster bootstrap --from`")
	}
	missing, err := s.h.Blobs.Missing(v)
	if err != nil {
		return r, err
	}
	r.MissingArtifacts = len(missing)
	last, err := s.h.Barn.LastEntry()
	r.LastChange = last.Time
	if err == nil && (last.Time.IsZero() || s.h.Barn.Rebuilding() != "") {
		r.LastChange, err = v.LastAudited()
	}
	return r, cmp.Or(err, s.checkLeaderless()) // The probes take seconds.
}

func (s *server) checkLeaderless() error {
	if leader := s.h.Barn.Leader(); leader != "" {
		return errs.E(errs.Conflict, opRecover, "the cluster has a leader, %s", s.memberName(leader)).
			WithHint("no recovery is needed; remove a failed node with `runink node remove`")
	}
	return nil
}

func (s *server) checkSilent(ctx context.Context, n identity.Node) error {
	if !s.h.Peers.Responds(ctx, n) {
		return nil
	}
	return errs.E(errs.Conflict, opRecover, "control node %s still responds", n.Name).
		WithHint("if no majority can be started, keep the node with the latest entry in `runink cluster status --stale --address HOST`, and switch the others off")
}
