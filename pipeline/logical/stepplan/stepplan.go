// Package stepplan binds the steps of a plan, of any version, to the logical plan. The planner passes the result to package
// rules, and the compiler takes the estimates for a query's tables from it.
//
// Two fields share a column only if they have the same value in every row. A step that the logical plan cannot describe, such as
// one in Go or Python, is opaque. Callers connect the steps, because only they know who else reads a stream.
package stepplan

import (
	"maps"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// Stream is a relation, and the column that holds each of its fields.
type Stream struct {
	Rel     logical.Relation
	Fields  []plan.Field
	Columns []*logical.Column
}

// Column returns nil if the stream has no such field.
func (s Stream) Column(name string) *logical.Column {
	if i := plan.FieldIndex(s.Fields, name); i >= 0 {
		return s.Columns[i]
	}
	return nil
}

func (s Stream) columns(names []string) (all []*logical.Column) {
	for _, name := range names {
		all = append(all, s.Column(name))
	}
	return all
}

func newColumn(f plan.Field) *logical.Column {
	return &logical.Column{Hint: f.Name, Type: stored.TypeOf(f.Shape()), Nullable: f.Nullable}
}

func newColumns(fields []plan.Field) (all []*logical.Column) {
	for _, f := range fields {
		all = append(all, newColumn(f))
	}
	return all
}

// Scan returns the rows of a table.
func Scan(t *logical.Table) Stream {
	r := &logical.Scan{Table: t, Columns: newColumns(t.Fields)}
	for i, c := range r.Columns {
		c.Origin = logical.Origin{Table: t, Field: i}
	}
	return Stream{r, t.Fields, r.Columns}
}

// Reuse returns one of several readers of a result. It has its own columns, so both sides of a join can read the result.
func Reuse(result *logical.SharedResult, fields []plan.Field) Stream {
	r, _ := result.Reader()
	return Stream{r, fields, r.Columns}
}

// Merge returns the rows of one or more streams, whose fields are matched by name.
func Merge(fields []plan.Field, streams ...Stream) Stream {
	if len(streams) == 1 {
		return streams[0].project(fields, nil)
	}
	u := &logical.Union{Columns: newColumns(fields)}
	for _, s := range streams {
		s = s.project(fields, nil)
		u.Inputs = append(u.Inputs, s.Rel)
		u.Sources = append(u.Sources, s.Columns)
	}
	return Stream{u, fields, u.Columns}
}

// project returns a stream with other fields. Each has its column in changed, or else in s. If that column is nil, the field
// gets a value that no rule looks into.
func (s Stream) project(fields []plan.Field, changed map[string]*logical.Column) Stream {
	byName := make(map[string]*logical.Column, len(s.Fields))
	for i, c := range s.Columns {
		byName[s.Fields[i].Name] = c
	}
	maps.Copy(byName, changed)
	out := Stream{s.Rel, fields, make([]*logical.Column, len(fields))}
	computed := &logical.Derive{In: s.Rel}
	for i, f := range fields {
		c := byName[f.Name]
		if c == nil {
			c = newColumn(f)
			computed.Columns = append(computed.Columns, c)
			computed.Values = append(computed.Values, unknown(c.Type))
			out.Rel = computed
		}
		out.Columns[i] = c
	}
	return out
}
