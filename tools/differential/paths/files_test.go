package paths

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// These tests cover what the generators leave out: values that do not fit.

func fileSource(name string) string { return sourceBlock("t", `"file://`+name+`"`) }

// expect compares the lines of a result, joined by spaces.
func (e *env) expect(want string, wantSymptom symptom, blocks ...string) {
	e.t.Helper()
	err := e.runBlocks(append(blocks, fileSink("out.jsonl"))...)
	out, readErr := os.ReadFile(e.path("out.jsonl"))
	if got := strings.Join(strings.Fields(string(out)), " "); got != want || symptomOf(err) != wantSymptom {
		e.t.Errorf("%s\ngot %s (%v, %v), want %s", blocks, got, err, readErr, want)
	}
}

func TestCopiesKeepTheirMeaning(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	late := strings.Repeat(`{"id":0,"o":{"tags":null}}`+"\n", 1500) + `{"id":1,"o":{"tags":["a","b"]}}`
	for _, tt := range []struct{ file, text, value, want string }{
		{"in.jsonl", `{"id":1,"items":[{"p":10},{"p":20}]}`, "items[1].p", "10"},
		{"in.jsonl", `{"id":1,"o":{"a-b":[[1,2],[3]]}}`, `o."a-b"[1][2]`, "2"},
		{"in.jsonl", late, "o.tags[1]", `"a"`},
		{"in.csv", "id,x\n1,2024-01-01 10:00:00\n", "x AT TIME ZONE 'Asia/Tokyo'", `"2024-01-01T01:00:00Z"`},
	} {
		e.reset()
		e.must(e.writeFile(tt.file, tt.text))
		from := tt.file
		for _, to := range []string{"a.parquet", "b.arrow", "c.avro", "d.parquet"} {
			e.must(e.runBlocks(fileSource(from), fileSink(to)))
			from = to
		}
		e.must(e.runBlocks(fileSource(tt.file), fileSink("e.csv")))
		for _, file := range []string{tt.file, "a.parquet", "b.arrow", "c.avro", "d.parquet", "e.csv"} {
			e.expect(`{"v":`+tt.want+"}", "", fileSource(file), sqlBlock("q", "SELECT "+tt.value+" AS v FROM t WHERE id = 1"))
		}
	}
}

func TestOrderOfGuessedText(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	e.must(e.writeFile("in.csv", "x\n9.5\n0.10000000000000001\n10.5\n"))
	for _, step := range []string{sqlBlock("q", "SELECT max(x) FROM t"), sqlBlock("q", "SELECT x FROM t WHERE x > '2'"), `@step("sort", by=[x])`} {
		err := e.runBlocks(fileSource("in.csv"), step, fileSink("out.csv"))
		if symptomOf(err) != refused {
			t.Errorf("%s: got %v", step, err)
		}
		e.must(e.runBlocks(sourceBlock("t", `"file://in.csv", types=["x=string"]`), step, fileSink("out.csv")))
	}
	e.expect(`{"v":10.5}`, "", fileSource("in.csv"), sqlBlock("q", "SELECT max(x::double) AS v FROM t"))
}

// writeContract declares the column v.
func (e *env) writeContract(logicalType, property, value string) {
	e.must(e.writeFile("v.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: v, properties: [{name: v, logicalType: "+
		logicalType+", customProperties: [{property: "+property+", value: '"+value+"'}]}]}]}"))
}

func TestSinksRejectOnlyMisfits(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	const good = `{"v":{"n":1,"e":["high",null,"low"],"m":{"2":"P1M2DT3.5S"}}}`
	rows := []string{`{"v":{"n":300}}`, `{"v":{"x":1}}`, good, `{"v":[]}`, `{"v":{"e":{}}}`, `{"v":{"m":{"2":"soon"}}}`, `{"v":{"n":1,"n":2}}`}
	e.must(e.writeFile("in.jsonl", strings.Join(rows, "\n")))
	e.writeContract("object", "runinkStored", "struct(n int8; e list(string[enum|low|high]); m map(int32; string[interval]))")
	for _, file := range []string{"a.parquet", "a.arrow", "a.avro"} {
		if err := e.run(pipeline(fileSource("in.jsonl")+` @contract("v.yaml")`, fileSink(file)), local.Options{}); symptomOf(err) != rejected {
			t.Errorf("%s: got %v", file, err)
		}
		e.expect(good, "", fileSource(file))
	}
}

func TestDurationReadsIntervals(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	_, err := e.db.Query("COPY (SELECT unnest(['2 days 1.5 seconds', '1 month', '0 days'])::INTERVAL AS v) TO 'in.parquet'")
	e.must(err)
	e.writeContract("string", "runinkShape", "duration")
	e.expect(`{"v":"48h0m1.5s"} {"v":"0s"}`, rejected, fileSource("in.parquet")+` @contract("v.yaml")`)
}

func TestPythonReturnsNestedObjects(t *testing.T) {
	servers.Python(t)
	e := newEnv(t)
	e.must(e.writeFile("in.jsonl", `{"items":[{"p":1},{"p":2}]}`+"\n"+`{"items":[]}`+"\n"+`{"items":null}`))
	e.writeContract("object", "runinkStored", "struct(n int8; u list(string[uuid]); m map(string; date); j json; e string[enum|a]; l list(struct(p int16)))")
	e.must(e.writeFile("s.py", `import datetime, uuid
def one(items):
    if not items:
        return None if items is None else {"unknown": 1}
    return {"l": items, "n": len(items), "u": [uuid.UUID(int=1), None], "m": {"k": datetime.date(2024, 2, 29)}, "j": {"x": 1}, "e": "a"}
def f(rows):
    return [one(items) for items in rows["items"].to_pylist()]
`))
	const want = `{"v":{"n":2,"u":["00000000-0000-0000-0000-000000000001",null],"m":{"k":"2024-02-29"},"j":{"x":1},"e":"a","l":[{"p":1},{"p":2}]}} {"v":null}`
	step := `@step("s.py:f", input=[items], output="v.yaml", processes=1, python="` + pyarrow.interpreter(e) + `")`
	e.expect(want, rejected, fileSource("in.jsonl"), step, sqlBlock("q", "SELECT v FROM f"))
}

// Runink writes a float such as 2^63 without a fraction or an exponent.
func TestNestedFloatsThatLookLikeIntegers(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	for number, want := range map[string]string{
		"9007199254740994": "DOUBLE", "9223372036854776000": "DOUBLE", "100000000000000000000": "DOUBLE",
		"9007199254740993": "JSON", "9223372036854775809": "JSON",
	} {
		e.must(e.writeFile("in.jsonl", `{"v":[0.5,null],"s":{"a":0.5}}`+"\n"+fmt.Sprintf(`{"v":[%s],"s":{"a":%[1]s}}`, number)))
		query := sqlBlock("q", "SELECT DISTINCT typeof(v[1]) AS v, typeof(s.a) AS s FROM t")
		e.expect(fmt.Sprintf(`{"v":%q,"s":%[1]q}`, want), "", fileSource("in.jsonl"), query)
	}
}

func TestContractLimitsDigits(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	for _, tt := range []struct{ physicalType, largest, tooLarge string }{
		{"decimal(5,2)", "999.99", "1000.00"},
		{"NUMERIC(3, 3)", "-0.999", "-1.000"},
		{"decimal(20,0)", "99999999999999999999", "100000000000000000000"},
	} {
		e.must(e.writeFile("in.csv", "id,v\n1,"+tt.largest+"\n2,"+tt.tooLarge+"\n3,\n"))
		e.must(e.writeStandardContract(`logicalType: number, physicalType: "` + tt.physicalType + `"`))
		blocks := []string{fileSource("in.csv") + ` @contract("v.yaml")`, sqlBlock("q", "SELECT v::text AS v FROM t")}
		e.expect(`{"v":"`+tt.largest+`"} {"v":null}`, rejected, blocks...)
	}
}
