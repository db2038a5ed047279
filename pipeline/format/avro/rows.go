package avro

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
)

// Rows converts JSON rows to Avro values of a schema. It is the inverse of Message. It is not safe for concurrent
// use.
type Rows struct{ write encodeFunc }

// encodeFunc appends the Avro encoding of a JSON value to dst.
type encodeFunc func(dst, value []byte) ([]byte, error)

// NewRows returns a Rows for a schema, which may come from another producer. It returns an error if the schema
// cannot hold the values of the fields, or if it requires values that the fields do not provide. The references
// parameter has the same meaning as in NewMessage.
func NewRows(fields []plan.Field, schema string, references ...string) (*Rows, error) {
	s, err := parse(schema, references)
	if err != nil {
		return nil, err
	}
	r, ok := s.(*avro.RecordSchema)
	if !ok {
		return nil, fmt.Errorf("the schema describes values of type %s instead of records", s.Type())
	}
	if err := checkCompatible(r, fields); err != nil {
		return nil, err
	}
	columns := map[string]plan.Field{}
	for _, f := range fields {
		columns[f.Name] = f
	}
	write, err := encoders{}.record(r, columns)
	return &Rows{write}, err
}

// Append appends the Avro encoding of a JSON row to dst.
func (r *Rows) Append(dst, row []byte) ([]byte, error) { return r.write(dst, row) }

// FieldError identifies a field whose value does not match the schema.
type FieldError struct {
	Field string
	Err   error
}

// Error implements error.
func (e *FieldError) Error() string { return e.Field + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *FieldError) Unwrap() error { return e.Err }

// encoders holds the encoders of named schemas by full name, so that recursive schemas can refer to themselves.
type encoders map[string]*encodeFunc

var (
	errMissing   = errors.New("the value is missing")
	errNotObject = errors.New("not a JSON object")
	errNotList   = errors.New("not a list")
)

// member is a field of a record.
type member struct {
	name         string
	quoted       string
	write        encodeFunc
	defaultValue []byte // encoding of a missing value, or nil if the field is required
}

// record returns an encoder for records. columns is nil for a nested record.
func (e encoders) record(t *avro.RecordSchema, columns map[string]plan.Field) (encodeFunc, error) {
	var out encodeFunc
	e[t.FullName()] = &out
	members := make([]member, len(t.Fields()))
	index := map[string]int{}
	for i, f := range t.Fields() {
		write, err := e.forSchema(f.Type(), columns[f.Name()].Layout)
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", f.Name(), err)
		}
		members[i] = member{name: f.Name(), quoted: `"` + f.Name() + `"`, write: write}
		if columns[f.Name()].Type == "json" {
			members[i].write = unescaping(f.Type(), write)
		} else if columns == nil {
			members[i].write = keepingQuotes(f.Type(), write)
		}
		if members[i].defaultValue, err = encodeDefault(f, write); err != nil {
			return nil, fmt.Errorf("field %s: invalid default: %w", f.Name(), err)
		}
		index[members[i].quoted] = i
	}
	var scratch [][]byte // buffer reused between calls; set to nil while in use, so that a recursive call allocates its own
	out = func(dst, value []byte) ([]byte, error) {
		values := scratch
		scratch = nil
		if values == nil {
			values = make([][]byte, len(members))
		}
		clear(values)
		if err := collectMembers(values, members, index, value); err != nil {
			return dst, err
		}
		for i, m := range members {
			if values[i] == nil && m.defaultValue != nil {
				dst = append(dst, m.defaultValue...)
				continue
			}
			var err error
			if dst, err = m.write(dst, values[i]); err != nil {
				return dst, &FieldError{m.name, err}
			}
		}
		scratch = values
		return dst, nil
	}
	return out, nil
}

// collectMembers stores the members of a JSON object in values, in schema order.
func collectMembers(values [][]byte, members []member, index map[string]int, object []byte) error {
	var unknownName []byte
	next := 0 // most objects list their members in schema order
	isObject := rawjson.Members(object, func(name, value []byte) bool {
		if next >= len(members) || members[next].quoted != string(name) {
			i, ok := index[string(name)]
			if !ok {
				unknownName = name
				return false
			}
			next = i
		}
		values[next] = value
		next++
		return true
	})
	switch {
	case !isObject:
		return errNotObject
	case unknownName != nil:
		return fmt.Errorf("the schema has no field %s", unknownName)
	}
	return nil
}

// encodeDefault returns the encoding to write when a row does not have the field, or nil if the field is required.
func encodeDefault(f *avro.Field, write encodeFunc) ([]byte, error) {
	if f.HasDefault() {
		value, err := json.Marshal(f.Default())
		if err != nil {
			return nil, err
		}
		return write([]byte{}, value)
	}
	if u, ok := f.Type().(*avro.UnionSchema); ok && u.Nullable() {
		return write([]byte{}, []byte("null"))
	}
	return nil, nil
}
