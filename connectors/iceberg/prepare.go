package iceberg

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
)

// Check implements connector.Checker.
func (s *tables) Check(ctx context.Context, e connector.Endpoint) error {
	c, err := s.open(e)
	if err != nil {
		return err
	}
	var columns []field
	for _, column := range e.Columns {
		columns = append(columns, field{Name: column.Name, Type: roughType(column)})
	}
	if err := c.checkColumns(e); err != nil {
		return err
	}
	if columns, err = c.storedColumns(columns); err != nil {
		return err
	}
	t, err := c.load(ctx)
	if errors.Is(err, errNoTable) {
		_, err = c.define(columns)
		return err
	} else if err != nil {
		return err
	}
	if unused := t.settings.unused; len(unused) > 0 {
		slog.Warn("the sink does not apply these table properties", "sink", e.Block, "properties", strings.Join(unused, ", "))
	}
	if err := checkCase(t.fields(), columns, ""); err != nil {
		return err
	}
	if err := t.checkUpgrade(ctx, e); err != nil {
		return err
	}
	for _, column := range columns {
		i := indexOfName(t.fields(), column.Name)
		switch from := (storedType{dataType: column.Type, tick: column.Type.unit()}); {
		case i < 0 && !c.evolves:
			return errNewColumn(column.Name)
		case i >= 0 && from.kind != "string" && converterFor(from, &t.fields()[i].Type) == nil:
			return errColumnType(column.Name, from.kind, &t.fields()[i].Type)
		}
	}
	return cmp.Or(t.checkWritable(), c.checkLayout(t, columns))
}

// checkCase refuses a new name that differs from an existing name only in case. The values would be divided between two
// columns, which readers that ignore case cannot tell apart.
func checkCase(fields, columns []field, prefix string) error {
	for _, c := range columns {
		if i := indexOfName(fields, c.Name); i >= 0 {
			if err := checkCase(fields[i].Type.fields, c.Type.fields, prefix+c.Name+"."); err != nil {
				return err
			}
		} else if i := slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.Name, c.Name) }); i >= 0 {
			return connector.Invalid("rename it before the sink", "column %s differs only in case from the table's column %s", prefix+c.Name, prefix+fields[i].Name)
		}
	}
	return nil
}

// roughType returns a type with the same conversions and partition transforms as a pipeline's column, or string if
// only the rows can tell.
func roughType(c connector.Column) dataType {
	kind := map[string]string{"bool": "boolean", "int": "long", "uint": "long", "decimal": "long", "float": "double", "time": "timestamptz"}[strings.TrimRight(c.Type, "0123456789(,)")]
	if c.Type == "time" && c.Layout == time.DateOnly {
		kind = "date"
	}
	return dataType{kind: cmp.Or(kind, "string")}
}

func errNewColumn(name string) error {
	return connector.Invalid("set evolve=true to add it to the table, or remove it with a select step", "the table has no column %s", name)
}

// storedColumns checks that the sink receives the columns that its options name, and omits the operation and
// the carrier of added columns.
func (o *options) storedColumns(columns []field) ([]field, error) {
	for _, name := range append([]string{o.operation}, o.key...) {
		if name != "" && indexOfName(columns, name) < 0 {
			return nil, connector.Invalid("set key= and operation= to columns that the sink receives", "the rows have no column %s", name)
		}
	}
	return slices.DeleteFunc(columns, func(f field) bool { return f.Name == o.operation || f.Name == o.addedColumns }), nil
}

func (t *table) checkWritable() error {
	if t.FormatVersion < 2 {
		return connector.Invalid("set the table's property format-version to 2", "writing to a table with format version 1 is not supported")
	}
	for _, leaf := range leavesOf(t.fields()...) {
		if leaf.Type.scalar().node == nil {
			return unsupported("writing to a table whose column %s has the type %s", leaf.Name, &leaf.Type)
		}
	}
	for _, spec := range t.Specs {
		if err := checkDecimalPartitions(&spec, t.fields()); err != nil {
			return err
		}
		for _, f := range spec.Fields() {
			if _, unknown := f.Transform.(iceberg.UnknownTransform); unknown || len(f.SourceIDs) > 1 {
				return unsupported("writing to a table with the partition transform %s", f.Transform)
			}
		}
	}
	return t.readOnly
}

// checkLayout compares the sink's options and columns with an existing table.
func (o *options) checkLayout(t *table, columns []field) error {
	for _, f := range t.fields() {
		// Deletes need only their keys.
		if f.Required && f.WriteDefault == nil && o.operation == "" && indexOfName(columns, f.Name) < 0 {
			return connector.Invalid("add it with a derive step", "the rows have no column %s, which the table requires", f.Name)
		}
	}
	if o.formatVersion > t.FormatVersion {
		return connector.InvalidField(optionFormatVersion, "upgrade the table with another tool, or remove format_version=", "the table has format version %d", t.FormatVersion)
	}
	same := slices.EqualFunc(o.partitionBy, activeFields(t.spec(t.DefaultSpecID)), func(term partitionTerm, f iceberg.PartitionField) bool {
		i := indexOfName(t.fields(), term.column)
		return i >= 0 && t.fields()[i].ID == f.SourceID() && term.transform.Equals(f.Transform)
	})
	if len(o.partitionBy) > 0 && !same {
		return connector.InvalidField(optionPartitionBy, "remove partition_by= to use the table's partitioning", "the table is partitioned differently")
	}
	return nil
}

func (o *options) define(columns []field) (d *definition, err error) {
	d = &definition{formatVersion: cmp.Or(o.formatVersion, 2)}
	d.schema = &schema{Type: "struct", Fields: withIDs(columns, &d.lastColumnID)}
	d.properties = typeProperties(targetsOf(d.schema.Fields, o.columns), nil, 0)
	d.spec, err = newSpec(o.partitionBy, d.schema)
	return d, err
}

func (o *options) defineFor(in input) (*definition, error) {
	columns, err := o.columnsOf(in, o.formatVersion)
	if err != nil {
		return nil, err
	}
	return o.define(columns)
}

func (o *options) columnsOf(in input, formatVersion int) ([]field, error) {
	columns, err := in.fields(formatVersion)
	if err != nil {
		return nil, err
	}
	for _, leaf := range leavesOf(columns...) {
		if leaf.Type.scalar().node == nil {
			return nil, connector.Invalid("convert it with a derive step", "Iceberg has no type for column %s", leaf.Name)
		}
	}
	return o.storedColumns(columns)
}

// prepareTable creates the table or evolves its schema. That is a commit of its own, because the field IDs must be
// final before any data file is written.
func (c *client) prepareTable(ctx context.Context, in input, p connector.Publication) error {
	err := c.change(ctx, func(t *table) (*update, error) {
		if done, err := t.has(p); done || err != nil {
			return nil, err
		}
		return c.schemaUpdate(t, in)
	})
	switch {
	case !errors.Is(err, errNoTable):
		return err
	case p.Lacks(0):
		return errLostPublications()
	}
	d, err := c.defineFor(in)
	if err != nil {
		return err
	}
	if p.Recurs() {
		d.properties[propertyRetain], d.properties[propertyDeleteVersions] = cmp.Or(c.retain, streamRetention), "true"
	}
	if err := c.catalog.create(ctx, d); !errors.Is(err, errConflict) {
		return err
	}
	return c.change(ctx, func(t *table) (*update, error) { return c.schemaUpdate(t, in) })
}

// schemaUpdate returns the change of the schema and its recorded types that the rows need, or nil.
func (o *options) schemaUpdate(t *table, in input) (*update, error) {
	columns, err := o.columnsOf(in, t.FormatVersion)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkCase(t.fields(), columns, ""), o.checkLayout(t, columns)); err != nil {
		return nil, err
	}
	e, next := evolution{lastID: t.LastColumnID}, *t.schema(t.CurrentSchemaID)
	var fixed evolution // the changes that the sink may not make
	for _, column := range columns {
		if o.evolves || in.carries(column.Name) {
			next.Fields = e.merge(next.Fields, []field{column}, "")
		} else {
			fixed.merge(next.Fields, []field{column}, "")
		}
	}
	if len(fixed.added) > 0 {
		return nil, errNewColumn(fixed.added[0])
	}
	u := &update{properties: typeProperties(targetsOf(next.Fields, o.columns), t.Properties, t.LastColumnID)}
	if len(e.added) > 0 || e.widened {
		next.ID = t.Schemas[len(t.Schemas)-1].ID + 1
		u.schema = &next
		u.lastColumnID = e.lastID
	}
	if u.schema == nil && len(u.properties) == 0 {
		return nil, nil
	}
	return u, nil
}

// evolution records what merge has changed.
type evolution struct {
	lastID  int
	added   []string
	widened bool
}

// merge returns fields with the additional members and the wider types of others.
func (e *evolution) merge(fields, others []field, prefix string) []field {
	fields = slices.Clone(fields)
	for _, other := range others {
		i := indexOfName(fields, other.Name)
		if i < 0 {
			fields, e.added = append(fields, withIDs([]field{other}, &e.lastID)...), append(e.added, prefix+other.Name)
			continue
		}
		switch old, wide := &fields[i].Type, other.Type; {
		case old.nested() && old.kind == wide.kind:
			old.fields = e.merge(old.fields, wide.fields, prefix+other.Name+".")
		case old.kind == "int" && wide.kind == "long", old.kind == "float" && wide.kind == "double",
			old.kind == "decimal" && old.scale == wide.scale && old.precision < wide.precision:
			*old, e.widened = wide, true
		}
	}
	return fields
}
