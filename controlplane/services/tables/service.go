// Package tables serves the managed tables of package metastore, merges their small files, and expires their old versions.
package tables

import (
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Service defines TableService.
func Service() service.Definition {
	rule := func(minRole service.Role) service.Rule {
		return service.Rule{Allow: service.AtLeast(minRole), Herd: service.InRequest}
	}
	return service.Definition{
		Desc: &v1.TableService_ServiceDesc,
		REST: v1.RegisterTableServiceHandler,
		Rules: map[string]service.Rule{
			v1.TableService_List_FullMethodName:    rule(service.Viewer),
			v1.TableService_Get_FullMethodName:     rule(service.Viewer),
			v1.TableService_History_FullMethodName: rule(service.Viewer),
			v1.TableService_Restore_FullMethodName: rule(service.Runner),
			v1.TableService_Put_FullMethodName:     rule(service.Runner),
			v1.TableService_Drop_FullMethodName:    rule(service.Admin), // Unlike a replacement, it cannot be undone.
			v1.TableService_Files_FullMethodName:   {Allow: service.NodeRoles()},
		},
		New:       func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		Commands:  register,
		HerdInUse: metastore.HerdInUse,
	}
}

type server struct {
	v1.UnimplementedTableServiceServer
	h    *service.Host
	runs *runs.Manager
}

type tableRequest interface {
	GetHerd() string
	GetName() string
}

func nameOf(req tableRequest) (metastore.Name, error) {
	name, err := plan.ParseTableName(req.GetName())
	if err != nil {
		return metastore.Name{}, errs.E(errs.Invalid, "", "%w", err).WithField("name").WithHint(plan.TableNameHint)
	}
	return metastore.Name{Herd: req.GetHerd(), Table: name}, nil
}

func (s *server) read(ctx context.Context, req tableRequest) (v barn.View, t metastore.Table, err error) {
	name, err := nameOf(req)
	if err != nil {
		return v, t, err
	}
	if v, err = s.h.Barn.View(ctx, barn.Linearizable); err != nil {
		return v, t, err
	}
	t, err = metastore.Read(v, name)
	return v, t, err
}

// List implements TableService.
func (s *server) List(ctx context.Context, req *v1.ListTablesRequest) (*v1.ListTablesResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out := &v1.ListTablesResponse{}
	for _, herd := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		all, err := metastore.List(v, herd)
		if err != nil {
			return nil, err
		}
		for i := range all {
			t := summaryOf(&all[i])
			if t.Definition != nil {
				t.Definition.Query = "" // All queries together could exceed the size of a message.
			}
			out.Tables = append(out.Tables, t)
		}
	}
	return out, nil
}

// Get implements TableService.
func (s *server) Get(ctx context.Context, req *v1.GetTableRequest) (*v1.ManagedTable, error) {
	v, t, err := s.read(ctx, req)
	if err != nil {
		return nil, err
	}
	if number := int(req.GetVersion()); number != 0 {
		if err := t.CheckVersion(number); err != nil {
			return nil, err
		}
		history, err := t.History(v)
		if err != nil {
			return nil, err
		}
		for _, e := range history {
			if e.Number == number {
				t.Latest, t.Updated, t.Size, t.Schema = number, e.Time, e.Size, e.Schema.WithMarks(t.Schema.Marks())
			}
		}
	}
	uri := plan.TableScheme + t.Table
	if t.Definition.Kind() == table.KindExternal {
		uri = t.Definition.Dataset
	}
	marks, err := catalog.PersonalColumns(v, t.Herd, uri)
	if err != nil {
		return nil, err
	}
	out := summaryOf(&t)
	if d := t.Definition; d != nil && d.Inspection != nil {
		if out.Definition.Inspection, err = json.Marshal(d.Inspection); err != nil {
			return nil, err
		}
	}
	return withColumns(out, t.Schema, marks)
}

func summaryOf(t *metastore.Table) *v1.ManagedTable {
	out := &v1.ManagedTable{
		Herd: t.Herd, Name: t.Table, Version: int32(t.Latest), Updated: timestamppb.New(t.Updated),
		Rows: t.Size.Rows, Bytes: t.Size.Bytes, Files: int32(t.Size.Files),
	}
	if l := t.Layout; l != nil {
		out.PartitionBy, out.PartitionZone, out.PartitionColumn = l.By, l.Zone, l.Column
	}
	if d := t.Definition; d != nil {
		out.Definition = &v1.TableDefinition{Query: d.Query, Postgres: d.Postgres, Reads: d.Reads, Uri: d.URI, Options: d.Options, Dataset: d.Dataset}
	}
	return out
}

// withColumns only shows the catalog's marks. A bundle that contained them would report them again, after they have been removed.
func withColumns(out *v1.ManagedTable, schema table.Schema, catalogMarks []plan.Field) (_ *v1.ManagedTable, err error) {
	for _, f := range schema.WithMarks(catalogMarks).Fields {
		out.Columns = append(out.Columns, &v1.TableColumn{Name: f.Name, Type: schema.TypeOf(&f), Pii: f.PII})
	}
	out.Schema, err = json.Marshal(schema)
	return out, err
}

// History implements TableService.
func (s *server) History(ctx context.Context, req *v1.TableHistoryRequest) (*v1.TableHistoryResponse, error) {
	v, t, err := s.read(ctx, req)
	if err != nil {
		return nil, err
	}
	history, err := t.History(v)
	out := &v1.TableHistoryResponse{}
	for _, e := range slices.Backward(history) {
		if e.Number < t.Oldest {
			break
		}
		out.Versions = append(out.Versions, &v1.TableVersion{
			Version: int32(e.Number), Time: timestamppb.New(e.Time), Operation: e.Operation, By: e.By, Run: e.Run, Pipeline: e.Pipeline,
			Rows: e.Size.Rows, Bytes: e.Size.Bytes, Restored: int32(e.Restored), Partition: e.Partition,
		})
	}
	return out, err
}

// Restore implements TableService.
func (s *server) Restore(ctx context.Context, req *v1.RestoreTableRequest) (*v1.ManagedTable, error) {
	name, err := nameOf(req)
	if err != nil {
		return nil, err
	}
	var t metastore.Table
	if err := s.h.Propose(ctx, cmdRestore, restoration{name, int(req.GetVersion())}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	return withColumns(summaryOf(&t), t.Schema, nil)
}

// Drop implements TableService.
func (s *server) Drop(ctx context.Context, req *v1.DropTableRequest) (*v1.DropTableResponse, error) {
	name, err := nameOf(req)
	if err != nil {
		return nil, err
	}
	return &v1.DropTableResponse{}, s.h.Propose(ctx, cmdDrop, name, req.GetRequestId(), nil)
}

// Files implements TableService. An assignment does not list the files, because a node's assignments must fit in one message.
func (s *server) Files(ctx context.Context, req *v1.TableFilesRequest) (*v1.TableFilesResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	files, err := s.runs.TableFiles(v, service.CallerOf(ctx).Name, req.GetRun(), req.GetBlock())
	out := &v1.TableFilesResponse{}
	for _, f := range files {
		out.Files = append(out.Files, &v1.TableFile{Digest: f.Digest, Size: f.Bytes})
	}
	return out, err
}
