// Package systems manages systems (the root file systems of partitions) and node extensions, and tells each node
// where to download them from.
package systems

import (
	"cmp"
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Service defines SystemService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.SystemService_ServiceDesc,
		REST: v1.RegisterSystemServiceHandler,
		Rules: map[string]service.Rule{
			v1.SystemService_List_FullMethodName:   operators,
			v1.SystemService_Put_FullMethodName:    operators,
			v1.SystemService_Delete_FullMethodName: operators,
			v1.SystemService_Sync_FullMethodName:   {Allow: service.NodeRoles()},

			v1.SystemService_ListExtensions_FullMethodName:  operators,
			v1.SystemService_PutExtension_FullMethodName:    operators,
			v1.SystemService_DeleteExtension_FullMethodName: operators,
		},
		New:      func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		Commands: register,
	}
}

type server struct {
	v1.UnimplementedSystemServiceServer
	h           *service.Host
	runs        *runs.Manager
	distributor distributor
}

// List implements SystemService.
func (s *server) List(ctx context.Context, _ *v1.ListSystemsRequest) (*v1.ListSystemsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := site.Systems.List(v, "")
	for _, x := range all {
		err = cmp.Or(err, s.countNodes(v, x))
	}
	return &v1.ListSystemsResponse{Systems: all}, err
}

// countNodes fills in how many ready nodes should have system x, and how many of those have its newest version.
func (s *server) countNodes(v barn.View, x *v1.System) error {
	hosts, hostErr := runs.Hosts(v)
	partitions, err := site.Partitions(v)
	for _, h := range hosts {
		if h.Ready && slices.Contains(systemsOf(partitions, h.Labels), x.Name) {
			x.Nodes++
			if s.distributor.holds(h.Name, cmp.Or(x.Next, x.Current).Digest) {
				x.NodesWithNewest++
			}
		}
	}
	return cmp.Or(hostErr, err)
}

// systemsOf returns the names of the systems that a node with these labels should have.
func systemsOf(partitions []*v1.Partition, labels map[string]string) (names []string) {
	for _, p := range partitions {
		if p.System != "" && site.InPartition(p, labels) && !slices.Contains(names, p.System) {
			names = append(names, p.System)
		}
	}
	return names
}

// Put implements SystemService.
func (s *server) Put(ctx context.Context, req *v1.PutSystemRequest) (*v1.System, error) {
	out := &v1.System{}
	return out, s.h.Propose(ctx, cmdPut, req, req.GetRequestId(), out)
}

// Delete implements SystemService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteSystemRequest) (*v1.DeleteSystemResponse, error) {
	return &v1.DeleteSystemResponse{}, s.h.Propose(ctx, cmdDelete, req.GetName(), req.GetRequestId(), nil)
}

// Sync implements SystemService.
func (s *server) Sync(ctx context.Context, req *v1.SyncSystemsRequest) (*v1.SyncSystemsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	caller, out := service.CallerOf(ctx), &v1.SyncSystemsResponse{}
	node, nodeErr := s.runs.NodeByName(v, caller.Node())
	partitions, err := site.Partitions(v)
	if err := cmp.Or(nodeErr, err); err != nil {
		return nil, err
	}
	// A node that calls Sync evidently supports systems, but it reports that label only in its first session, which
	// may not have started yet.
	node.Labels[feature.NodeSystems] = "true"
	for _, name := range systemsOf(partitions, node.Labels) {
		if x, ok, err := site.Systems.Get(v, name); err != nil {
			return nil, err
		} else if ok {
			out.Systems = append(out.Systems, x)
		}
	}
	if len(out.Systems) > 0 {
		mounts, err := site.Mounts(v, "") // One herd's file server must not make a node unusable for the others.
		if err != nil {
			return nil, err
		}
		out.Exports = exportsFor(mounts)
	}
	if out.Extensions, err = extensionsFor(v, node.Labels); err != nil {
		return nil, err
	}
	now := time.Now()
	source, granted := s.distributor.report(&nodeReport{
		Node: caller.Node(), CanServePeers: !nodecfg.Role(node.Role).Control(), HeldDigests: req.GetHeld(), WantedDigest: req.GetFetch(), FailedSources: req.GetFailed(),
		Loaded: req.GetLoaded(), Expires: now.Add(s.h.TimeScale.Apply(reportTTL)),
	}, now)
	if granted {
		out.Source = &v1.SystemSource{Node: source}
	}
	if granted && source != "" {
		// If the source has no address, the download fails and the node is assigned another source.
		if n, err := s.runs.NodeByName(v, source); err == nil && len(n.Addresses) > 0 {
			out.Source.Address = n.Addresses[0]
		}
	}
	return out, nil
}

// exportsFor returns the mounts whose file servers a node can monitor.
func exportsFor(mounts []*v1.Mount) (all []*v1.NFSExport) {
	for _, m := range mounts {
		if m.Nfs != "" {
			all = append(all, &v1.NFSExport{Mount: m.Name, Source: m.Nfs, Options: m.NfsOptions})
		} else if m.Type != "" {
			all = append(all, &v1.NFSExport{Mount: m.Name, Type: m.Type, Source: m.Source, Options: m.Options})
		}
	}
	return all
}

// Lead implements service.Leader. It promotes a system's next version to current once 90% of the system's nodes have
// it.
func (s *server) Lead(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		all, err := site.Systems.List(v, "")
		for _, x := range all {
			if err == nil && x.Next != nil {
				if err = s.countNodes(v, x); err == nil && 10*x.NodesWithNewest >= 9*x.Nodes {
					err = s.h.ProposeAs(ctx, "system:systems", cmdPromote, promotion{x.Name, x.Next.Digest}, "", nil)
				}
			}
		}
		if err != nil {
			return err
		}
	}
}
