package avro

import (
	"slices"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// holdsDocuments reports whether a schema is a string with JSON text, or an optional one.
func holdsDocuments(schema avro.Schema) bool {
	if union, ok := schema.(*avro.UnionSchema); ok {
		return union.Nullable() && slices.ContainsFunc(union.Types(), holdsDocuments)
	}
	t, ok := schema.(*avro.PrimitiveSchema)
	return ok && t.Type() == avro.String && t.Prop("logicalType") == jsonType
}

// keepingQuotes adapts the encoder of a schema, so that a document that is a string remains valid JSON.
func keepingQuotes(schema avro.Schema, write encodeFunc) encodeFunc {
	if !holdsDocuments(schema) {
		return write
	}
	return func(dst, v []byte) ([]byte, error) {
		if !isNull(v) && v[0] == '"' {
			v = rawjson.AppendString(nil, string(v))
		}
		return write(dst, v)
	}
}

// unescaping is like keepingQuotes for a JSON column, whose value may be jsonl.NullDocument.
func unescaping(schema avro.Schema, write encodeFunc) encodeFunc {
	null := []byte("null")
	if holdsDocuments(schema) {
		null = []byte(`"null"`)
	}
	writeDocument := keepingQuotes(schema, write)
	return func(dst, v []byte) ([]byte, error) {
		if string(v) == jsonl.NullDocument {
			return write(dst, null)
		}
		return writeDocument(dst, v)
	}
}
