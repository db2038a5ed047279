package iceberg

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/google/uuid"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// partitionTerm is one element of partition_by=.
type partitionTerm struct {
	column    string
	transform iceberg.Transform
}

const partitionHint = `use COLUMN, "year(COLUMN)", "month(COLUMN)", "day(COLUMN)", "hour(COLUMN)", "bucket(16, COLUMN)" or "truncate(4, COLUMN)"`

func parsePartitionBy(text string) (terms []partitionTerm, err error) {
	for text != "" {
		m := regexp.MustCompile(`^\s*(?:(\w+)\((?:\s*(\d+)\s*,)?([^(),]+)\)\s*|([^(),]+))(?:,|$)`).FindStringSubmatch(text)
		if m == nil {
			return nil, connector.InvalidField(optionPartitionBy, partitionHint, "invalid partition field %q", text)
		}
		name := m[1]
		if m[2] != "" {
			name += "[" + m[2] + "]"
		} else if name == "" {
			name = "identity"
		}
		transform, err := iceberg.ParseTransform(name)
		if _, unknown := transform.(iceberg.UnknownTransform); unknown || err != nil {
			return nil, connector.InvalidField(optionPartitionBy, partitionHint, "invalid partition transform %s", name)
		}
		terms, text = append(terms, partitionTerm{strings.TrimSpace(m[3] + m[4]), transform}), text[len(m[0]):]
	}
	return terms, nil
}

// newSpec returns the partitioning of a new table.
func newSpec(terms []partitionTerm, s *schema) (iceberg.PartitionSpec, error) {
	library, err := s.library()
	if err != nil {
		return iceberg.PartitionSpec{}, err
	}
	var options []iceberg.PartitionOption
	for _, term := range terms {
		name := term.column
		if suffix, _, _ := strings.Cut(term.transform.String(), "["); suffix != "identity" {
			name += "_" + suffix
		}
		i := indexOfName(s.Fields, term.column)
		if i < 0 || s.Fields[i].Type.nested() || !term.transform.CanTransform(s.Fields[i].Type.scalar().library) {
			return iceberg.PartitionSpec{}, connector.InvalidField(optionPartitionBy, "use a column of a suitable type", "cannot apply the transform %s to column %s", term.transform, term.column)
		}
		options = append(options, iceberg.AddPartitionFieldBySourceID(s.Fields[i].ID, name, term.transform, library, new(iceberg.PartitionDataIDStart+len(options))))
	}
	spec, err := iceberg.NewPartitionSpecOpts(options...)
	if err != nil {
		return spec, connector.InvalidField(optionPartitionBy, partitionHint, "%w", err)
	}
	return spec, checkDecimalPartitions(&spec, s.Fields)
}

// checkDecimalPartitions refuses the specs for which the library cannot write a manifest, because it gives all decimal
// types the same name in Avro.
func checkDecimalPartitions(spec *iceberg.PartitionSpec, fields []field) error {
	types := map[string]bool{}
	for _, f := range spec.Fields() {
		_, hashed := f.Transform.(iceberg.BucketTransform)
		if column, ok := selectScalar(fields, f.SourceID()); ok && !hashed && leavesOf(column)[0].Type.kind == "decimal" {
			types[leavesOf(column)[0].Type.String()] = true
		}
	}
	if len(types) > 1 {
		return connector.Invalid("partition by one of them, or use bucket", "writing to a table that is partitioned by two different decimal types is not supported")
	}
	return nil
}

// activeFields returns a spec's fields, except those that were dropped by making them void.
func activeFields(spec *iceberg.PartitionSpec) (fields []iceberg.PartitionField) {
	for _, f := range spec.Fields() {
		if !f.Transform.Equals(iceberg.VoidTransform{}) {
			fields = append(fields, f)
		}
	}
	return fields
}

// partitioner computes the partitions of rows.
type partitioner struct {
	spec    *iceberg.PartitionSpec
	sources []partitionSource
	key     []byte
}

type partitionSource struct {
	iceberg.PartitionField
	column  int
	typ     dataType
	library iceberg.Type
	value   iceberg.Optional[iceberg.Literal] // of the last row
}

func newPartitioner(spec *iceberg.PartitionSpec, fields []field) (*partitioner, error) {
	p, leaves := &partitioner{spec: spec}, leavesOf(fields...)
	for _, f := range activeFields(spec) {
		i := slices.IndexFunc(leaves, func(leaf field) bool { return leaf.ID == f.SourceID() })
		if i < 0 || !f.Transform.CanTransform(leaves[i].Type.scalar().library) {
			return nil, unsupported("the partition field %s with the transform %s", f.Name, f.Transform)
		}
		p.sources = append(p.sources, partitionSource{PartitionField: f, column: i, typ: leaves[i].Type, library: leaves[i].Type.scalar().library})
	}
	return p, nil
}

// assign returns the key of a row's partition, which is valid until the next call.
func (p *partitioner) assign(row parquet.Row) ([]byte, error) {
	p.key = p.key[:0]
	for i := range p.sources {
		s := &p.sources[i]
		at := s.column
		for row[at].Column() < s.column {
			at++
		}
		v := row[at]
		s.value.Valid = false
		if !v.IsNull() {
			literal, err := iceberg.LiteralFromBytes(s.library, s.typ.toBinary(v))
			if err != nil {
				return nil, err
			}
			s.value = s.Transform.Apply(iceberg.Optional[iceberg.Literal]{Val: literal, Valid: true})
			if s.overflows(v) {
				return nil, connector.Invalid("filter out such rows, or partition the table in another way",
					"a value is out of range for the partition field %s: the transform %s overflows", s.Name, s.Transform)
			}
			b, err := s.value.Val.MarshalBinary()
			if err != nil {
				return nil, err
			}
			v = parquet.ByteArrayValue(b)
		}
		p.key = appendValue(p.key, v)
	}
	return p.key, nil
}

// overflows reports whether the transform of v has wrapped around. Readers compute the partition of such a value in
// different ways, so their filters would miss the row in any partition.
func (s *partitionSource) overflows(v parquet.Value) bool {
	result := func() int64 { return integerOf(parquet.ValueOf(s.value.Val.Any())) }
	switch s.Transform.(type) {
	case iceberg.TruncateTransform:
		return s.typ.isInteger() && result() > integerOf(v)
	case iceberg.HourTransform:
		return (result() < 0) != (v.Int64() < 0)
	}
	return false
}

// values returns the partition of the last row, by partition field ID.
func (p *partitioner) values() map[int]any {
	values := map[int]any{}
	for _, f := range p.spec.Fields() {
		values[f.FieldID] = nil
	}
	for _, s := range p.sources {
		if s.value.Valid {
			values[s.FieldID] = s.value.Val.Any()
		}
	}
	return values
}

// partitionValue returns one of a file's partition values, as the given type.
func partitionValue(file iceberg.DataFile, f iceberg.PartitionField, t *dataType) (parquet.Value, error) {
	value, found := file.Partition()[f.FieldID]
	switch x := value.(type) {
	case nil:
		if found {
			return parquet.Value{}, nil
		}
	case iceberg.Literal:
		return t.fromLiteral(x)
	case uuid.UUID:
		return t.fromBinary(x[:])
	case string:
		return t.fromText(x)
	case iceberg.Date:
		return t.fromLiteral(iceberg.NewLiteral(x))
	case bool, int32, int64, float32, float64, []byte, iceberg.Time, iceberg.Timestamp, iceberg.TimestampNano:
		return t.fromBinary(parquet.ValueOf(x).Bytes())
	}
	return parquet.Value{}, unsupported("a partition value of type %T for the field %s", value, f.Name)
}

// partitionKey identifies a file's partition. Writers differ in how they encode values, and types can be promoted, so
// the values are first converted to their current types.
func (t *table) partitionKey(file iceberg.DataFile) (string, error) {
	key := fmt.Appendf(nil, "%d/", file.SpecID())
	for _, f := range activeFields(t.spec(int(file.SpecID()))) {
		typ := dataType{kind: "int"}
		switch f.Transform.(type) {
		case iceberg.UnknownTransform:
			return "", unsupported("the partition transform %s", f.Transform)
		case iceberg.IdentityTransform, iceberg.TruncateTransform:
			source, err := t.scalarColumn(f.SourceID())
			if err != nil {
				return "", err
			}
			if typ = leavesOf(source)[0].Type; typ.kind == "decimal" {
				typ.precision = 38 // truncating a negative number can add a digit
			}
		}
		v, err := partitionValue(file, f, &typ)
		if err != nil {
			return "", fmt.Errorf("read the partition of %s: %w", file.FilePath(), err)
		}
		key = appendValue(key, v)
	}
	return string(key), nil
}

// identityValue returns the value that all rows of a file have in a field, if the file is partitioned by that field.
func (t *table) identityValue(file iceberg.DataFile, f *field) (v parquet.Value, found bool, err error) {
	for _, p := range t.spec(int(file.SpecID())).FieldsBySourceID(f.ID) {
		if p.Transform.Equals(iceberg.IdentityTransform{}) {
			if v, err = partitionValue(file, p, &f.Type); err != nil {
				err = fmt.Errorf("read the partition of %s: %w", file.FilePath(), err)
			}
			return v, true, err
		}
	}
	return v, false, nil
}
