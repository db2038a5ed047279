// Package cluster implements ClusterService: control plane status and membership, cluster settings, backups, and the
// rotation of the CA and of the key that seals secrets. On the leader it also keeps the Raft group in sync with the
// admitted control nodes, raises the state version, and completes rotations.
package cluster

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Service defines ClusterService.
func Service(externalAddress *address.Manager) service.Definition {
	members := service.UserAndNodeRoles()
	operators := service.AtLeast(service.Operator)
	control := []service.Role{service.Control}
	return service.Definition{
		Desc: &v1.ClusterService_ServiceDesc,
		REST: v1.RegisterClusterServiceHandler,
		Rules: map[string]service.Rule{
			v1.ClusterService_Status_FullMethodName:             {Allow: members, Route: service.ToLeaderOrStale},
			v1.ClusterService_ListMembers_FullMethodName:        {Allow: append(service.NodeRoles(), service.Operator)},
			v1.ClusterService_RemoveMember_FullMethodName:       {Allow: operators},
			v1.ClusterService_RebuildMember_FullMethodName:      {Allow: operators},
			v1.ClusterService_GetQuorum_FullMethodName:          {Allow: operators},
			v1.ClusterService_SetQuorum_FullMethodName:          {Allow: operators},
			v1.ClusterService_TransferLeadership_FullMethodName: {Allow: operators},
			v1.ClusterService_GetRetention_FullMethodName:       {Allow: members},
			v1.ClusterService_SetRetention_FullMethodName:       {Allow: operators},
			v1.ClusterService_GetAddress_FullMethodName:         {Allow: operators},
			v1.ClusterService_SetAddress_FullMethodName:         {Allow: operators},
			v1.ClusterService_GetLogReceiver_FullMethodName:     {Allow: operators},
			v1.ClusterService_SetLogReceiver_FullMethodName:     {Allow: operators},
			v1.ClusterService_GetAuthority_FullMethodName:       {Allow: operators},
			v1.ClusterService_OfferAuthority_FullMethodName:     {Allow: operators},
			v1.ClusterService_RotateAuthority_FullMethodName:    {Allow: operators},
			v1.ClusterService_Snapshot_FullMethodName:           {Allow: operators},
			v1.ClusterService_SnapshotReplica_FullMethodName:    {Allow: operators, Route: service.ToAny},
			v1.ClusterService_Recover_FullMethodName:            {Allow: operators, Route: service.ToAny},
			v1.ClusterService_Announce_FullMethodName:           {Allow: control, Route: service.ToAny},
			v1.ClusterService_Restore_FullMethodName:            {Allow: operators},
			v1.ClusterService_RotateSecrets_FullMethodName:      {Allow: operators},
			v1.ClusterService_HoldKeys_FullMethodName:           {Allow: control, Route: service.ToAny},
			v1.ClusterService_RecordRefusal_FullMethodName:      {Allow: control},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, address: externalAddress} },
		Commands: func(reg *barn.Registry) {
			retention.Register(reg)
			registerQuorum(reg)
		},
		Recovering: lifecycle.SkipEpochs,
		Restoring: func(backup *barn.Tx, current barn.View) {
			secrets.KeepClusterSecrets(backup, current, address.SecretPrefix)
		},
	}
}

// server implements ClusterService.
type server struct {
	v1.UnimplementedClusterServiceServer
	h       *service.Host
	runs    *runs.Manager
	address *address.Manager

	absences      absences
	outdatedNodes olderNodes
	// awaitingCert lists the nodes that the CA rotation is waiting for, as of the leader's last check. It is nil if
	// they are unknown.
	awaitingCert atomic.Pointer[[]string]
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	for name, loop := range map[string]func(context.Context) error{
		"membership":                   s.syncMembers,
		"voters":                       s.runAutopilot,
		"state version":                s.raiseStateVersion,
		"authority":                    s.finishCARotations,
		"secret rotation":              s.finishKeyRotations,
		"external address certificate": s.address.Lead,
	} {
		wg.Go(func() { service.RetryLoop(ctx, s.h.Log, name, func() error { return loop(ctx) }) })
	}
	wg.Wait()
	return nil
}

// kekProtection describes how well the key-encryption key is protected as a mode 0600 file on the state disk.
const kekProtection = "not protected against disk theft"

// Status implements ClusterService.
func (s *server) Status(ctx context.Context, req *v1.ClusterStatusRequest) (*v1.ClusterStatusResponse, error) {
	h := s.h
	v, err := h.View(ctx, req.GetConsistency())
	if err != nil {
		return nil, err
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	nodes, err := h.QueryNodes(ctx, s.runs, v)
	if err != nil {
		return nil, err
	}
	st := h.Barn.Stats()
	out := &v1.ClusterStatusResponse{
		Name: cl.Name, ClusterId: cl.ID, Term: st.Term, Applied: v.Index(), AnsweredBy: h.Node,
		Nodes: int32(len(nodes)), KekProtection: kekProtection,
		Version: buildinfo.Read().Version, GoVersion: buildinfo.Read().Go, ImageDigest: s.h.Image,
		StateVersion: uint32(v.StateVersion()), NewestStateVersion: uint32(maxStateVersion(s.h, v)), UpgradeFirst: s.outdatedNodes.get(),
		SealingKey: cl.KEK, FormerSealingKey: cl.Rotation.Old,
		AuthorityChain: cl.Chain, Rebuilding: h.Barn.Rebuilding(),
		RunsTasks: allRunTasks(nodes),
	}
	if out.Revoked, err = s.h.Issuer.Revoked(); err != nil {
		return nil, err
	}
	if expiry := h.Issuer.Expiry(); !expiry.IsZero() {
		out.CertificateEnds = timestamppb.New(expiry)
	}
	if l, ok := h.Peers.LeaderNode(); ok {
		out.Leader = l.Name
	} else if last, err := h.Barn.LastEntry(); err != nil {
		return nil, errs.E(errs.Unavailable, "read the log", "%w", err)
	} else {
		out.LastEntry = &v1.LogPosition{Term: last.Term, Index: last.Index}
	}
	ready, err := s.countMembers(ctx, v, req.GetConsistency(), out)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.GetState() == model.NodeReady || n.GetState() == model.NodeControl && ready[n.GetName()] {
			out.NodesReady++
		}
	}
	return out, nil
}

// allRunTasks reports whether there are workers, and a plan could run as tasks on any of them. The CLI of the previous release asks.
func allRunTasks(nodes []*v1.Node) (hasWorkers bool) {
	for _, n := range nodes {
		if n.GetState() == model.NodeLost || n.GetCapacity().GetMemory() == 0 {
			continue
		}
		if n.Labels[feature.NodeWorkers] == "" {
			return false
		}
		hasWorkers = true
	}
	return hasWorkers
}

// RecordRefusal implements ClusterService.
func (s *server) RecordRefusal(_ context.Context, req *v1.RecordRefusalRequest) (*v1.RecordRefusalResponse, error) {
	s.h.Rejections.Record(s.h.Barn.Stats().Applied, req)
	return &v1.RecordRefusalResponse{}, nil
}
