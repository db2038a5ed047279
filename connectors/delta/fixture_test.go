package delta

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/connectortest"
)

func TestMain(m *testing.M) { connectortest.Main(m, &source{}) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("error = %v, want one with %q", err, text)
	}
}

// fixture writes what deltalake cannot: deletion vectors, column mapping, V2 checkpoints and damaged logs. Its table is
// in the directory t, and has the columns id, name and shop.
type fixture struct {
	*testing.T
	dir    string
	source string // the arguments of @source
	tasks  int64
}

const protocolAction = `{"protocol":{"minReaderVersion":3,"readerFeatures":["columnMapping","deletionVectors","v2Checkpoint"]}}`

// metadataAction returns the metadata with another name for the second column, and with more settings.
func metadataAction(name, settings string) string {
	const field = `{"name":%q,"type":%q,"nullable":true,"metadata":{"delta.columnMapping.id":%d,"delta.columnMapping.physicalName":"c%[3]d"}}`
	fields := fmt.Sprintf(field, "id", "long", 1) + "," + fmt.Sprintf(field, name, "string", 2) + "," + fmt.Sprintf(field, "shop", "string", 3)
	return fmt.Sprintf(`{"metaData":{"format":{"provider":"parquet"},"schemaString":%q,"partitionColumns":["shop"],"configuration":{"delta.columnMapping.mode":"name"%s}}}`,
		`{"type":"struct","fields":[`+fields+`]}`, settings)
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), source: `"delta://t"`}
	f.commit(0, protocolAction, metadataAction("name", ""))
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, "t", name) }

func (f *fixture) write(name string, content []byte) {
	check(f.T, errors.Join(os.MkdirAll(filepath.Dir(f.path(name)), 0o755), os.WriteFile(f.path(name), content, 0o644)))
}

func logPath(version int, suffix string) string {
	return fmt.Sprintf("_delta_log/%020d.%s", version, suffix)
}

func (f *fixture) commit(version int, actions ...string) {
	f.write(logPath(version, "json"), []byte(strings.Join(actions, "\n")+"\n"))
}

// checkpoint writes actions as Parquet.
func (f *fixture) checkpoint(name string, actions ...string) {
	type row struct {
		Add, Sidecar *struct{ Path string }
		MetaData     *metadata
		Protocol     *protocol
	}
	var rows []row
	check(f.T, json.Unmarshal([]byte("["+strings.Join(actions, ",")+"]"), &rows))
	var b bytes.Buffer
	check(f.T, parquet.Write(&b, rows))
	f.write(name, b.Bytes())
}

// invalidRow has a name that is not UTF-8.
const invalidRow = 1500

// data writes the rows with the IDs [from, to) in row groups of 1,000, and returns the action that adds them.
func (f *fixture) data(shop string, from, to int32, vector string) string {
	type row struct {
		Name string `parquet:"c2"`
		ID   int32  `parquet:"c1"`
	}
	var rows []row
	for id := from; id < to; id++ {
		rows = append(rows, row{fmt.Sprint("n", id), id})
		if id == invalidRow {
			rows[id-from].Name = "\xff"
		}
	}
	var b bytes.Buffer
	check(f.T, parquet.Write(&b, rows, parquet.MaxRowsPerRowGroup(1000)))
	name := fmt.Sprintf("shop=wrong/%d.parquet", from)
	f.write(name, b.Bytes())
	stats := fmt.Sprintf(`{"numRecords":%d,"minValues":{"c1":%d},"maxValues":{"c1":%d},"nullCount":{"c1":0}}`, len(rows), from, to-1)
	return fmt.Sprintf(`{"add":{"path":%q,"size":%d,"modificationTime":%d,"partitionValues":{"c3":%q},"stats":%q,"deletionVector":%s}}`, name, b.Len(), from, shop, stats, vector)
}

func bitmapBytes(rows *roaring.Bitmap) []byte {
	le := binary.LittleEndian
	return append(le.AppendUint32(le.AppendUint64(le.AppendUint32(nil, portableMagic), 1), 0), must(rows.ToBytes())...)
}

// vectorFile is the example in the protocol's specification.
const vectorFile = "ab/deletion_vector_d2c639aa-8816-431a-aaf6-d3fe2512ff61.bin"

func (f *fixture) storedVector(rows *roaring.Bitmap) string {
	data, be := bitmapBytes(rows), binary.BigEndian
	f.write(vectorFile, be.AppendUint32(append(be.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(data))), data...), crc32.ChecksumIEEE(data)))
	return fmt.Sprintf(`{"storageType":"u","pathOrInlineDv":"ab^-aqEH.-t@S}K{vb[*k^","offset":4,"sizeInBytes":%d,"cardinality":%d}`, len(data), rows.GetCardinality())
}

func inlineVector(rows ...uint32) string {
	data := bitmapBytes(roaring.BitmapOf(rows...))
	var text []byte
	for word := range slices.Chunk(append(data, make([]byte, -len(data)&3)...), 4) {
		for unit := uint32(85 * 85 * 85 * 85); unit > 0; unit /= 85 {
			text = append(text, z85Digits[binary.BigEndian.Uint32(word)/unit%85])
		}
	}
	return fmt.Sprintf(`{"storageType":"i","pathOrInlineDv":%q,"sizeInBytes":%d,"cardinality":%d}`, text, len(data), len(rows))
}

func sqlStep(query string) string {
	return strings.Join([]string{`@step("sql", on_error=fail)`, "When the table is queried", `"""`, query, `"""`}, "\n")
}

// run runs steps over the table, and returns the rows as CSV with spaces between them, and the number of rows that the
// source counted. beforeRun is called after the pipeline is compiled.
func (f *fixture) run(steps string, beforeRun ...func()) (rows string, read int64, err error) {
	dsl := fmt.Sprintf("@source(%s, name=t, on_error=fail)\n\n%s\n\n@sink(\"file://out.csv\")\n", f.source, steps)
	if strings.Contains(steps, "derive") {
		dsl += "\n@dlq(\"file://rejected.jsonl\")\n"
	}
	r, err := compile.Source(f.Context(), f.dir, "t.dsl", []byte(dsl))
	check(f.T, err)
	if r.Diags.HasErrors() {
		return "", 0, errors.New(r.Diags.Render())
	}
	for _, do := range beforeRun {
		do()
	}
	connectors := &connect.Connectors{Plan: r.Plans[0], Log: os.Stderr}
	opts := local.Options{Connectors: connectors, TempDir: f.TempDir()}
	if f.tasks > 0 {
		opts.RunSlice = (&taskstest.Cluster{Workers: 3, Tasks: f.tasks, FailureRate: 0.05}).RunSlice
	}
	res, err := local.Run(f.Context(), r.Plans[0], f.dir, nil, stock.Program(), opts)
	if err = errors.Join(err, connectors.Close()); err != nil {
		return "", 0, err
	}
	return strings.Join(strings.Fields(string(must(os.ReadFile(filepath.Join(f.dir, "out.csv"))))), " "), res.Counts["t"].In, nil
}

// want checks the result of run. A negative wantRead is not checked.
func (f *fixture) want(steps, wantRows string, wantRead int64) {
	f.Helper()
	if rows, read, err := f.run(steps); err != nil || rows != wantRows || wantRead >= 0 && read != wantRead {
		f.Errorf("%s, %d tasks: got %.200q after %d rows, want %q after %d; error: %v", steps, f.tasks, rows, read, wantRows, wantRead, err)
	}
}
