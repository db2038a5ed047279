package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/sdk/connector"
)

// encoder converts rows to messages with a schema. A nil encoder uses each row unchanged as the message.
type encoder struct {
	header    [wireHeaderSize]byte
	appendRow func(dst, row []byte) ([]byte, error) // nil if messages are JSON
}

// unregistered reports whether the schema has yet to be registered.
func (e *encoder) unregistered() bool { return e != nil && e.header == [wireHeaderSize]byte{} }

// encode returns the message for a row. The result may alias row. A nil row stays nil, which is a tombstone.
func (e *encoder) encode(row []byte) ([]byte, error) {
	if e == nil || row == nil {
		return row, nil
	}
	b := append(make([]byte, 0, wireHeaderSize+len(row)), e.header[:]...)
	if e.appendRow == nil {
		return append(b, row...), nil
	}
	return e.appendRow(b, row)
}

// newEncoder chooses the schema for the topic's messages. It uses the latest registered schema if the rows fit it,
// and otherwise generates a new schema. If register is false, the registry is not modified, so the encoder may have
// no schema ID yet.
func (p *parsedEndpoint) newEncoder(ctx context.Context, e connector.Endpoint, register bool) (*encoder, error) {
	if p.registryURLs == nil {
		return nil, nil
	}
	e.Columns = p.upsert.storedColumns(e.Columns)
	fields := make([]plan.Field, len(e.Columns))
	for i, c := range e.Columns {
		if !p.writesJSON && !p.writesProtobuf && !avro.Def.IsValidName(c.Name) {
			return nil, connector.Invalid("rename the column; Avro names may contain only ASCII letters, digits and _", "column name %q is not valid in Avro", c.Name)
		}
		fields[i] = plan.Field{Name: c.Name, Type: c.Type, Nullable: c.Nullable, Layout: c.Layout}
		if e.Usage.KeepsTypes && c.Declared != "" {
			if err := declareType(&fields[i], c.Declared); err != nil {
				return nil, err
			}
		}
	}
	r, err := p.openRegistry(e.Auth)
	if err != nil {
		return nil, err
	}
	defer r.close()
	s := &subject{registry: r, name: p.topic + "-value", topic: p.topic, writesJSON: p.writesJSON, fields: fields}
	if p.writesProtobuf {
		return s.protobufEncoder(ctx, e)
	}
	id, rows, err := s.resolveSchema(ctx, register)
	if err != nil {
		return nil, err
	}
	if rows == nil {
		return encoderFor(id, nil), nil
	}
	return encoderFor(id, rows.Append), nil
}

// declareType adds to a field what only its connector.Column.Declared says.
func declareType(f *plan.Field, declared string) error {
	t, err := types.ParseType(declared)
	if err != nil {
		return fmt.Errorf("column %s: %w", f.Name, err)
	}
	switch shape := stored.Shape(t); {
	case t.IsNested():
		f.Stored = shape.StoredAs(f.Type)
		f.NullElements = true
	case shape.Type == f.Type:
		f.Stored = shape.Stored
	}
	return nil
}

func encoderFor(id int, appendRow func(dst, row []byte) ([]byte, error)) *encoder {
	out := &encoder{appendRow: appendRow}
	binary.BigEndian.PutUint32(out.header[1:], uint32(id))
	return out
}

// protobufEncoder returns an encoder for the latest schema. It never registers a schema, because consumers compile
// the field numbers into their code.
func (s *subject) protobufEncoder(ctx context.Context, e connector.Endpoint) (*encoder, error) {
	latest, err := s.SchemaByVersion(ctx, s.name, -1)
	if isNotFound(err) || err == nil && latest.Type != sr.TypeProtobuf {
		return nil, connector.InvalidField(optionMessages, "register the topic's .proto file first", "subject %s has no Protobuf schema", s.name)
	} else if err != nil {
		return nil, explainRegistry(err, "look up the schema of %s", s.name)
	}
	compiled, err := s.compileProtobuf(ctx, schemaID{number: latest.ID}, latest.Schema)
	if err != nil {
		return nil, err
	}
	rows, err := compiled.NewRows(e.Options[optionType], e.Columns)
	if err != nil {
		return nil, connector.Invalid("choose the message with message_type=PACKAGE.NAME, and select or rename the columns to match its fields", "subject %s: %w", s.name, err)
	}
	return encoderFor(latest.ID, rows.Append), nil
}

// subject is the name under which the registry stores a topic's schemas.
type subject struct {
	*registry
	name, topic string
	writesJSON  bool
	fields      []plan.Field
}

// resolveSchema returns the ID of the schema for the rows and, for Avro, the row encoder.
func (s *subject) resolveSchema(ctx context.Context, register bool) (id int, rows *avro.Rows, err error) {
	wanted := sr.Schema{Type: sr.TypeAvro}
	if s.writesJSON {
		wanted.Type = sr.TypeJSON
	}
	latest, err := s.SchemaByVersion(ctx, s.name, -1)
	exists := err == nil
	if err != nil && !isNotFound(err) {
		return 0, nil, explainRegistry(err, "look up the schema of %s", s.name)
	}
	if exists && latest.Type != wanted.Type {
		return 0, nil, connector.InvalidField(optionMessages, "set messages="+strings.ToLower(latest.Type.String()), "the topic's messages are %s", latest.Type)
	}
	var references []string
	var mismatch error
	if exists && !s.writesJSON {
		if references, err = s.references(ctx, latest.Schema); err != nil {
			return 0, nil, err
		}
		if rows, mismatch = avro.NewRows(s.fields, latest.Schema.Schema, references...); mismatch == nil {
			return latest.ID, rows, nil
		}
		wanted.References = latest.References
	}
	if wanted.Schema, err = s.generateSchema(latest, references); err != nil {
		return 0, nil, err
	}
	if !s.writesJSON {
		if rows, err = avro.NewRows(s.fields, wanted.Schema, references...); err != nil {
			return 0, nil, fmt.Errorf("generate a schema for the rows: %w", err)
		}
	}
	if exists {
		if found, err := s.LookupSchema(ctx, s.name, wanted); err == nil {
			return found.ID, rows, nil
		} else if !isNotFound(err) {
			return 0, nil, explainRegistry(err, "look up the rows' schema in %s", s.name)
		}
		if err := s.checkCompatible(ctx, wanted, mismatch); err != nil {
			return 0, nil, err
		}
	}
	if register {
		id, err = s.RegisterSchema(ctx, s.name, wanted, -1, -1)
	}
	return id, rows, explainRegistry(err, "register the rows' schema as %s", s.name)
}

var invalidNameChars = regexp.MustCompile(`[^A-Za-z0-9_]`)

// generateSchema returns a schema for the rows. It is derived from the latest schema, if there is one.
func (s *subject) generateSchema(latest sr.SubjectSchema, references []string) (string, error) {
	var text []byte
	var err error
	switch {
	case s.writesJSON:
		text, err = jsonSchema(s.topic, s.fields)
	case latest.Schema.Schema != "":
		text, err = avro.EvolveSchema(latest.Schema.Schema, s.fields, references...)
	default:
		name := invalidNameChars.ReplaceAllString(s.topic, "_")
		if name[0] >= '0' && name[0] <= '9' {
			name = "_" + name
		}
		text, err = avro.SchemaOf(name, s.fields)
	}
	if err != nil {
		return "", fmt.Errorf("generate a schema for the rows: %w", err)
	}
	return string(text), nil
}

// checkCompatible asks the registry whether it would accept a schema. mismatch is the reason why the rows do not fit
// the latest schema; it is added to the hint to show the user what differs.
func (s *subject) checkCompatible(ctx context.Context, wanted sr.Schema, mismatch error) error {
	ctx = sr.WithParams(ctx, sr.Verbose)
	result, err := s.CheckCompatibility(ctx, s.name, -2, wanted)
	if isNotFound(err) { // some registries can compare against only one version
		result, err = s.CheckCompatibility(ctx, s.name, -1, wanted)
	}
	if err != nil {
		return explainRegistry(err, "check the rows' schema for compatibility with %s", s.name)
	}
	if result.Is {
		return nil
	}
	reason := strings.Join(result.Messages, "; ")
	if reason == "" {
		reason = "no reason given"
	}
	hint := "change the rows, or configure the registry to allow the new schema"
	if mismatch != nil {
		hint = fmt.Sprintf("%v: %s", mismatch, hint)
	}
	return connector.Invalid(hint, "the schema registry rejected the rows' schema for %s: %s", s.name, reason)
}
