package iceberg

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
)

func publishRows[T any](f *fixture, rows ...T) error {
	var content bytes.Buffer
	f.check(parquet.Write(&content, rows))
	return f.publish(connector.Publication{ID: rand.Text(), Parts: []connector.Part{connectortest.Part(f, content.String(), 0)}})
}

func TestUpsertKeepsOmittedColumns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, budget := range []int{64, 1 << 20} {
		f := newTable(t, "mode=upsert", "key=id", "operation=op", "partition_by=city")
		f.client.budget = budget
		const whole = changes + " city:string"
		f.write(whole + "; insert 1 a old; insert 2 a x; insert 3 a x; insert 4 a old; insert - a y")
		f.write(whole + "; update 1 a x")
		f.write(whole+"; update 3 b z", changes+"; update 1 b; update 1 -; update 2 b; delete 2 -; insert 2 c; update 3 c; delete 4 -; insert 5 c; update - c")
		f.want("- c y; 1 - x; 2 c -; 3 c z; 5 c -")
		f.writer("mode=upsert", "key=id", "reset_missing=true").write(items + "; 3 d")
		f.want("- c y; 1 - x; 2 c -; 3 d -; 5 c -")
		f.write(changes + "; update 1 e; truncate - -; insert 1 f")
		f.want("1 f -")
	}
}

func TestUpsertKeepsWhatOthersWriteMeanwhile(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id")
	other := f.writer("mode=upsert", "key=id", "evolve=true")
	f.write(items + "; 1 a; 2 a")
	for _, step := range []struct{ theirs, want string }{{"1 x", "1 b x; 2 a -"}, {"1 y", "1 b y; 2 a -"}, {"3 z", "1 b y; 2 a -; 3 - z"}} {
		f.beforeNextCommit(func() { other.write("id:long city:string;" + step.theirs) })
		f.write(items + "; 1 b")
		f.want(step.want)
	}
}

func TestUpsertKeepsOmittedMembers(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	type (
		narrow struct{ X int64 }
		wide   struct {
			X    int64
			Tags []string `parquet:",list"`
		}
		whole struct {
			L  []wide `parquet:",list"`
			S  *wide
			ID int64
		}
		withStruct struct {
			ID int64
			S  *narrow
		}
		withList struct {
			ID int64
			L  []narrow `parquet:",list"`
		}
	)
	f, old := newTable(t, "mode=upsert", "key=ID"), wide{1, []string{"a", "b"}}
	f.check(publishRows(f, whole{[]wide{old, old}, &old, 1}, whole{nil, &old, 2}, whole{nil, nil, 3}))
	f.refused(publishRows(f, withList{1, []narrow{{5}}}), "no member L.element.Tags")
	f.check(publishRows(f, withList{3, []narrow{{5}}}))
	f.check(publishRows(f, withStruct{1, &narrow{7}}, withStruct{2, nil}, withStruct{3, &narrow{9}}))
	connectortest.InstallConnector(t, "iceberg")
	dir := t.TempDir()
	copyRows(t, dir, `"`+f.sink.URI+`"`, `"file://out.jsonl"`)
	const want = `{"L":[{"X":1,"Tags":["a","b"]},{"X":1,"Tags":["a","b"]}],"S":{"X":7,"Tags":["a","b"]},"ID":1}
{"L":[],"S":null,"ID":2}
{"L":[{"X":5,"Tags":null}],"S":{"X":9,"Tags":null},"ID":3}
`
	if got := string(must(os.ReadFile(filepath.Join(dir, "out.jsonl")))); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestUpsertLargerThanMemory(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testLargeUpsert(newTable(t))
}

func testLargeUpsert(f *fixture) {
	const rows, partitions = 3000, 10
	f = f.writer("mode=upsert", "key=id", "partition_by=shop", "compact=false")
	f.client.budget = 32 << 10
	all, some, want := []string{items + " shop:int"}, []string{items}, []string{}
	for i := range rows {
		id, name := i*7919%rows, "a"
		all = append(all, fmt.Sprint(id, " a ", id%partitions))
		if i%3 > 0 {
			name, some = "b", append(some, fmt.Sprint(id, " b"))
		}
		want = append(want, fmt.Sprint(id, " ", name, " ", id%partitions))
	}
	for range 2 {
		f.write(strings.Join(all, ";"), strings.Join(all, ";"))
		if n := len(must(f.splits())); n != partitions {
			f.Errorf("the table has %d files, want one for each partition", n)
		}
	}
	f.write(strings.Join(some, ";"))
	slices.Sort(want)
	f.want(strings.Join(want, "; "))
	f.wantTemporaryFiles(0)
}

func TestUpsertSkipsFilesBetweenItsKeys(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id")
	f.write(items + "; 5 a; 6 a")
	f.check(os.Remove(must(f.splits())[0].Name))
	f.write(items + "; 1 a; 9 a")
}

func TestAddedColumns(t *testing.T) {
	type row struct {
		ID   int64
		More string
	}
	f := newTable(t, "mode=upsert", "key=ID", "added_columns=More")
	f.check(publishRows(f, row{1, "{}"}))
	columns := []struct{ typ, value, wantType, want string }{
		{"boolean", "t", "boolean", "true"},
		{"integer", "-1", "long", "-1"},
		{"real", "-Infinity", "double", "-Inf"},
		{"numeric(5,2)", "1.50", "decimal(5,2)", "1.50"},
		{"numeric", "1.5", "string", "1.5"},
		{"numeric(5,2)[]", "{1.50}", "string", "{1.50}"},
		{"date", "1969-12-31", "date", "1969-12-31"},
		{"timestamp(3) without time zone", "2024-05-31 08:15:00.125", "timestamp", "2024-05-31T08:15:00.125"},
		{"timestamp with time zone", "9999-05-31 08:15:00.000001+00", "timestamptz", "9999-05-31T08:15:00.000001"},
		{"character varying(9)", "", "string", ""},
	}
	carrier, want, nulls := object{}, "2", strings.Repeat(" -", len(columns))
	for i, c := range columns {
		carrier[fmt.Sprint("c", i)], want = carriedValue{Type: c.typ, Value: &c.value}, want+" "+c.want
	}
	f.check(publishRows(f, row{3, `{"c0":{"type":"boolean","value":null}}`}, row{2, string(must(json.Marshal(carrier)))}))
	f.want("1" + nulls + "; " + want + "; 3" + nulls)
	for i, x := range f.load().fields()[1:] {
		if x.Type.String() != columns[i].wantType {
			t.Errorf("%s became %s, want %s", columns[i].typ, &x.Type, columns[i].wantType)
		}
	}
	for value, want := range map[string]string{
		`[]`: "does not describe", `{"x":{}}`: "does not describe", `{"ID":{"type":"text"}}`: "already have",
		`{"c6":{"type":"date","value":"infinity"}}`: "does not fit",
	} {
		f.refused(publishRows(f, row{1, value}), want)
	}
}

func TestMaskedKey(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	const contract = `{apiVersion: v3.1.0, kind: DataContract, id: c, version: 1.0.0, status: active, schema: [{name: c, properties: [
  {name: id, logicalType: %s, tags: [pii], customProperties: [{property: mask, value: %s}]}]}]}`
	for column, refused := range map[[2]string]bool{{"string", "redact"}: true, {"string", "tokenize"}: true, {"integer", "hash"}: true, {"string", "hash"}: false} {
		f, dir := newTable(t), t.TempDir()
		f.check(os.WriteFile(dir+"/c.odcs.yaml", fmt.Appendf(nil, contract, column[0], column[1]), 0o600))
		f.check(os.WriteFile(dir+"/in.csv", []byte("id\n1\n2\n"), 0o600))
		_, err := connectortest.Run(t, dir, fmt.Sprintf("@source(\"file://in.csv\", on_error=fail) @contract(\"c.odcs.yaml\")\n\n@sink(%q, mode=upsert, key=id, mask=true, on_error=fail)\n", f.sink.URI))
		if refused != (err != nil) || refused && !strings.Contains(err.Error(), "would replace each other") {
			t.Errorf("%v: got the error %v", column, err)
		}
	}
}

// --reread removes the other keys in the same snapshot, and keeps the columns that the sink does not write.
func TestRereadReplacesRows(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	from, to := newTable(t, "mode=replace"), newTable(t)
	to.write(items + " note:string; 1 a stale; 2 b kept")
	dsl := fmt.Sprintf("@checkpoint(every=20ms)\nScenario: copy\n\n@source(%q, follow=true, on_error=fail)\n\n@sink(%q, mode=upsert, key=id, name=out, reread=replace, on_error=fail)", from.sink.URI, to.sink.URI)
	for i, c := range [][2]string{{"; 2 c; 3 d", "2 c kept; 3 d -"}, {"", ""}} {
		from.write(items + c[0])
		run := connectortest.Start(t, t.TempDir(), dsl, local.StreamOptions{Reread: true})
		run.Until("a commit", func() bool { return len(to.load().Snapshots) == i+2 })
		to.want(c[1])
		run.Stop()
	}
}

func TestTruncateSparesTheRowsOfOtherWriters(t *testing.T) {
	own := newTable(t, "mode=upsert", "key=id", "operation=op")
	ownership := &connector.Ownership{Writer: "a"}
	own.sink.Ownership = ownership
	type row struct {
		ID int64  `parquet:"id"`
		Op string `parquet:"op"`
	}
	own.check(publishRows(own, row{1, "insert"}, row{2, "insert"}))
	own.check(publishRows(own, row{0, "truncate"}, row{2, "insert"}))
	own.want("2")
	own.sink.Ownership = nil
	own.check(publishRows(own, row{99, "insert"}))
	own.sink.Ownership = ownership
	own.check(publishRows(own, row{3, "insert"}, row{2, "delete"}))
	own.refused(publishRows(own, row{0, "truncate"}, row{3, "insert"}), "1 earlier rows again, and they may be those of another writer")
	own.want("3; 99")
}

func TestStagedRereadDeletesItsOwnRows(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id")
	f.sink.Ownership = &connector.Ownership{Writer: "a"}
	f.check(f.commitStaged("first", f.stage("first", items+"; 1 a; 2 b")))
	f.sink.Replaces, f.sink.Ownership.Doubt = true, "their files may be gone"
	receipt := f.stage("second", items+"; 1 c")
	f.refused(f.commitStaged("second", receipt), "their files may be gone")
	f.want("1 a; 2 b")
	f.sink.Ownership.Doubt = ""
	f.check(f.commitStaged("second", receipt))
	f.want("1 c")
}

func TestStartWithoutStateWarns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	from, to := newTable(t), newTable(t)
	from.write("id:long op:string; 1 insert")
	dsl := fmt.Sprintf("@checkpoint(every=20ms)\nScenario: copy\n\n@source(%q, name=in, follow=true, on_error=fail)\n\n@sink(%q, mode=upsert, key=id, operation=op, every=1s, name=out, on_error=fail)", from.sink.URI, to.sink.URI)
	for i, warns := range []bool{false, true, false} {
		run := connectortest.Start(t, t.TempDir(), dsl, local.StreamOptions{Reread: i == 2})
		run.Await("in", 1)
		run.Stop()
		if strings.Contains(run.Log(), "rows from before this stream") != warns {
			t.Errorf("run %d logged %q; want a warning: %t", i, run.Log(), warns)
		}
	}
}

func TestWidenedColumnIsNotRounded(t *testing.T) {
	type row struct {
		ID   int64
		More string
	}
	f := newTable(t, "mode=upsert", "key=ID", "added_columns=More")
	f.check(publishRows(f, row{1, `{"p":{"type":"numeric(6,2)","value":"1.23"},"d":{"type":"date","value":"2024-05-01"}}`}))
	f.refused(publishRows(f, row{1, `{"p":{"type":"numeric(9,4)","value":"1.2345"}}`}), "column p")
	f.refused(publishRows(f, row{1, `{"d":{"type":"timestamp without time zone","value":"2024-05-01 10:00:00"}}`}), "column d")
}

func TestUpsertNeedsOnlyTheLastChangeToFit(t *testing.T) {
	const narrow, wide, huge = "op:string id:int n:int", "op:string id:long n:long", " 9999999999"
	for _, other := range []string{"", " city:string"} { // The later rows omit this column.
		f := newTable(t, "mode=upsert", "key=id", "operation=op")
		rest := strings.Repeat(" -", len(strings.Fields(other)))
		f.write(narrow + other + "; insert 1 1" + rest + "; insert 2 2" + rest)
		for _, c := range []struct{ bad, key, correction, want string }{
			{"; update 1" + huge, `id="1"`, "; update 1 5", "1 5" + rest + "; 2 2" + rest},
			{"; insert" + huge + " 3", `id="9999999999"`, "; delete" + huge + " 3", "1 5" + rest + "; 2 2" + rest},
			{"; update 2" + huge, `id="2"`, "; delete 2" + huge, "1 5" + rest},
		} {
			err := f.publish(f.publication(wide + c.bad))
			if f.refused(err, "the row has "+c.key); !errors.Is(err, connector.ErrCorrectable) {
				t.Errorf("%v is not correctable", err)
			}
			f.write(wide+c.bad, wide+c.correction)
			f.want(c.want)
		}
	}
}
