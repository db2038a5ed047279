package tables

import (
	"context"
	"encoding/json"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// definition is the payload of cmdPut.
type definition struct {
	metastore.Name
	Definition *table.Definition `json:"definition"`
	Schema     table.Schema      `json:"schema"`
}

// Put implements TableService.
func (s *server) Put(ctx context.Context, req *v1.PutTableRequest) (*v1.ManagedTable, error) {
	name, err := nameOf(req)
	if err != nil {
		return nil, err
	}
	op, d := "define "+name.Table, req.GetDefinition()
	p := definition{Name: name, Definition: &table.Definition{
		Query: d.GetQuery(), Postgres: d.GetPostgres(), Reads: d.GetReads(), URI: d.GetUri(), Options: d.GetOptions(), Dataset: d.GetDataset(),
	}}
	if err := p.Definition.Check(); err != nil {
		return nil, errs.Wrap(op, err)
	}
	if text := d.GetInspection(); len(text) > 0 && json.Unmarshal(text, &p.Definition.Inspection) != nil {
		return nil, errs.E(errs.Invalid, op, "the inspection is invalid").WithField("definition").WithHint("use `runink table put`")
	}
	if name.Table == plan.AnnotationsTable {
		return nil, errs.E(errs.Invalid, op, "the cluster provides this table").WithField("name").WithHint("choose another name")
	}
	if err := json.Unmarshal(req.GetSchema(), &p.Schema); err != nil || len(p.Schema.Fields) == 0 {
		return nil, errs.E(errs.Invalid, op, "the schema is invalid, or has no columns").WithField("schema").WithHint("use `runink table put`")
	}
	// The compiler of a reader with keys of its own connects to the URI, with the credentials of that reader.
	if caller := service.CallerOf(ctx); d.GetUri() != "" && s.h.Policy.Permits(v1.TableService_Drop_FullMethodName, caller, name.Herd) != nil {
		return nil, errs.E(errs.Denied, op, "%s may not define an external table", caller).WithHint("ask an admin of the herd")
	}
	var t metastore.Table
	if err := s.h.Propose(ctx, cmdPut, p, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	return withColumns(summaryOf(&t), t.Schema, nil)
}

func put(tx *barn.Tx, m barn.Meta, p definition) (metastore.Table, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "table": p.Table, "kind": p.Definition.Kind()})
	if err := catalog.RequireHerd(tx, "define "+p.Table, p.Herd); err != nil {
		return metastore.Table{}, err
	}
	t, err := metastore.Define(tx, m, p.Name, p.Definition, p.Schema)
	if err != nil {
		return t, err
	}
	return t, schedules.CheckReaders(tx, p.Name)
}
