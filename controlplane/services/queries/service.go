// Package queries gives managed tables to a program that runs a query itself, such as the SQL endpoint.
//
// It guarantees that a viewer receives only masked copies of the files, and that nobody reads a file through it without a
// record in the query log. It never runs a query, and never parses one.
package queries

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/blobs"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Service defines QueryService. erasures returns a number that changes when a herd begins or finishes an erasure.
func Service(erasures func(r barn.Reader, herd string) uint64) service.Definition {
	rule := func(minRole service.Role) service.Rule {
		return service.Rule{Allow: service.AtLeast(minRole), Herd: service.InRequest}
	}
	return service.Definition{
		Desc: &v1.QueryService_ServiceDesc,
		REST: v1.RegisterQueryServiceHandler,
		Rules: map[string]service.Rule{
			v1.QueryService_Describe_FullMethodName: rule(service.Viewer),
			v1.QueryService_Resolve_FullMethodName:  rule(service.Viewer),
			v1.QueryService_Read_FullMethodName:     {Allow: service.AtLeast(service.Viewer), Herd: service.InHandler},
			v1.QueryService_Log_FullMethodName:      rule(service.Admin),
		},
		New: func(h *service.Host, _ *runs.Manager) any {
			return &server{h: h, copies: blobs.NewMaskedCopies(), erasures: erasures}
		},
		Commands:    register,
		HerdDeleted: deleteLog,
	}
}

type server struct {
	v1.UnimplementedQueryServiceServer
	h        *service.Host
	copies   blobs.MaskedCopies
	erasures func(r barn.Reader, herd string) uint64
}

// view returns the current state, in which the herd exists.
func (s *server) view(ctx context.Context, herd string) (barn.View, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return v, err
	}
	_, exists, err := identity.ReadHerd(v, herd)
	if err == nil && !exists {
		err = errs.E(errs.NotFound, "", "herd %q not found", herd)
	}
	return v, err
}

func describe(t *metastore.Table) (*v1.QueryTable, error) {
	schema, err := json.Marshal(t.Schema)
	out := &v1.QueryTable{Name: t.Table, Version: int32(t.Latest), Rows: t.Size.Rows, Bytes: t.Size.Bytes, Schema: schema}
	if t.Definition != nil && err == nil {
		out.Definition, err = json.Marshal(t.Definition)
	}
	return out, err
}

// Describe implements QueryService.
func (s *server) Describe(ctx context.Context, req *v1.DescribeTablesRequest) (*v1.DescribeTablesResponse, error) {
	v, err := s.view(ctx, req.GetHerd())
	if err != nil {
		return nil, err
	}
	all, err := metastore.List(v, req.GetHerd())
	if err != nil {
		return nil, err
	}
	out := &v1.DescribeTablesResponse{}
	for i := range all {
		t, err := describe(&all[i])
		if err != nil {
			return nil, err
		}
		out.Tables = append(out.Tables, t)
	}
	return out, nil
}

// Resolve implements QueryService.
func (s *server) Resolve(ctx context.Context, req *v1.ResolveQueryRequest) (*v1.ResolveQueryResponse, error) {
	v, err := s.view(ctx, req.GetHerd())
	if err != nil {
		return nil, err
	}
	out := &v1.ResolveQueryResponse{
		AccessVersion: fmt.Sprintf("%d/%t", s.erasures(v, req.GetHerd()), service.CallerOf(ctx).CanReadPersonalData(req.GetHerd())),
	}
	found, err := findTables(v, req)
	if err != nil || len(found) == 0 {
		return out, err
	}
	out.MayRun = s.h.Policy.Permits(v1.RunService_Submit_FullMethodName, service.CallerOf(ctx), req.GetHerd()) == nil
	opaque, err := s.h.OpaqueDigests(v, req.GetHerd())
	if err != nil {
		return nil, err
	}
	r := record{Herd: req.GetHerd(), Statement: req.GetStatement()}
	for i := range found {
		t, err := resolve(v, service.CallerOf(ctx), &found[i])
		if err != nil {
			return nil, err
		}
		for j, digest := range t.Files { // All roles get the same names, because they share the cache of an endpoint.
			t.Files[j] = opaque.Hide(digest)
		}
		out.Tables = append(out.Tables, t)
		r.Tables = append(r.Tables, tableRead{Name: t.Name, Version: int(t.Version), Masked: t.Masks != ""})
		s.h.Reads.Add(ctx, service.Read{Herd: req.GetHerd(), Kind: "table", Object: plan.TableScheme + t.Name, Masked: t.Masks != ""})
	}
	return out, s.h.Propose(ctx, cmdRecord, r, req.GetRequestId(), &out.Query)
}

func findTables(r barn.Reader, req *v1.ResolveQueryRequest) (found []metastore.Table, _ error) {
	for queue := slices.Clone(req.GetTables()); len(queue) > 0; queue = queue[1:] {
		t, exists, err := findFirst(r, req.GetHerd(), queue[0].GetCandidates())
		if err != nil {
			return nil, err
		}
		if !exists || slices.ContainsFunc(found, func(other metastore.Table) bool { return other.Name == t.Name }) {
			continue
		}
		if found = append(found, t); t.Definition != nil {
			for _, name := range t.Definition.Reads {
				queue = append(queue, &v1.TableReference{Candidates: []string{name}})
			}
		}
	}
	return found, nil
}

func findFirst(r barn.Reader, herd string, candidates []string) (metastore.Table, bool, error) {
	for _, candidate := range candidates {
		name, err := plan.ParseTableName(candidate)
		if err != nil {
			return metastore.Table{}, false, errs.E(errs.Invalid, "", "%w", err).WithField("tables").WithHint(plan.TableNameHint)
		}
		if t, exists, err := metastore.Find(r, metastore.Name{Herd: herd, Table: name}); exists || err != nil {
			return t, exists, err
		}
	}
	return metastore.Table{}, false, nil
}

func resolve(r barn.Reader, caller service.Caller, t *metastore.Table) (*v1.QueryTable, error) {
	out, err := describe(t)
	if err != nil {
		return nil, err
	}
	m, err := masksFor(r, caller, t, t.Latest)
	if err != nil {
		return nil, err
	}
	if out.Masks = m.id; t.Layout != nil && t.Size.Rows > 0 && !m.hides(t.Layout.Column) {
		return out, addPartitions(r, t, out)
	}
	out.Files, err = digestsOf(r, t, t.Latest)
	return out, err
}

func addPartitions(r barn.Reader, t *metastore.Table, out *v1.QueryTable) error {
	all, err := metastore.Partitions(r, t.Name)
	out.PartitionColumn = t.Layout.Column
	for _, p := range all {
		for _, f := range p.FilesAt(t.Latest) {
			out.Files = append(out.Files, f.Digest)
			out.Extents = append(out.Extents, &v1.FileExtent{From: p.From.Unix(), To: p.To.Unix(), Bytes: f.Bytes})
		}
	}
	return err
}

func digestsOf(r barn.Reader, t *metastore.Table, version int) (digests []string, _ error) {
	files, err := t.Files(r, version, nil)
	for _, f := range files {
		digests = append(digests, f.Digest)
	}
	return digests, err
}
