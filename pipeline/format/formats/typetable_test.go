package formats_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/hamba/avro/v2"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	avrofile "github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/pipeline/format/formats"
)

var documentedTypes = []types.Type{
	types.Boolean, types.Int(8), types.Int(16), types.Int(32), types.Int64, types.Int(128),
	types.Uint(8), types.Uint(16), types.Uint(32), types.Uint(64), types.Float32, types.Float64, types.Decimal(9, 2), types.Decimal(38, 10),
	types.Text, types.Binary, types.UUID, types.Enum("low", "high"), types.JSON,
	types.Date, types.Time, types.Timestamp, types.TimestampTZ, types.Interval,
	types.List(types.Date), types.Struct(types.Member{Name: "a", Type: types.Int(32)}), types.Map(types.Text, types.Int64),
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func emptyFile(t *testing.T, format string, f plan.Field) *bytes.Reader {
	var file bytes.Buffer
	w := must(formats.Find(format).Columns.ForSink(plan.TableOptions{LogicalTypes: true}).Create(&file, []plan.Field{f}))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return bytes.NewReader(file.Bytes())
}

func parquetType(file *bytes.Reader) string {
	return must(parquet.OpenFile(file, file.Size())).Root().Columns()[0].Type().String()
}

func avroType(f plan.Field) string {
	record := must(avro.ParseBytesWithCache(must(avrofile.SchemaOf("row", []plan.Field{f})), "", &avro.SchemaCache{}))
	s := record.(*avro.RecordSchema).Fields()[0].Type()
	if l, ok := s.(avro.LogicalTypeSchema); ok && l.Logical() != nil {
		return string(l.Logical().Type())
	}
	return string(s.Type())
}

func arrowType(file *bytes.Reader) string {
	f := must(ipc.NewReader(file)).Schema().Field(0)
	if name, ok := f.Metadata.GetValue("ARROW:extension:name"); ok {
		return name
	}
	return f.Type.String()
}

// The table of the docs shows the types that other libraries find in the output of sinks.
func TestTypeTable(t *testing.T) {
	table := "<!-- types:formats -->\n| SQL | Column | Parquet | Avro | Arrow |\n|---|---|---|---|---|\n"
	kinds := map[types.Kind]bool{types.DurationKind: true, types.OpaqueKind: true} // SQL has no names for these.
	for _, typ := range documentedTypes {
		kinds[typ.Kind] = true
		f := expr.FieldOf(typ)
		f.Name = "v"
		column := strings.NewReplacer("|", `\|`, "(38 ", "(38,").Replace(f.Shape().String())
		table += fmt.Sprintf("| `%s` | `%s` | `%s` | `%s` | `%s` |\n", typ, column, parquetType(emptyFile(t, "parquet", f)), avroType(f), arrowType(emptyFile(t, "arrows", f)))
	}
	if len(kinds) != int(types.VariableKind-types.BooleanKind) {
		t.Error("documentedTypes needs a type of each kind")
	}
	if page := must(os.ReadFile("../../../docs/pipelines/types.md")); !strings.Contains(string(page), table+"<!-- /types -->") {
		t.Errorf("docs/pipelines/types.md needs this table:\n%s", table)
	}
}
