package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/tools/testenv"
)

// typedSample creates a directory whose in.parquet was written by pyarrow or DuckDB.
func typedSample(t *testing.T, name string) string {
	t.Helper()
	file, err := os.ReadFile("../format/parquet/testdata/" + name + ".parquet")
	if err != nil {
		t.Fatal(err)
	}
	return moduleWith(t, map[string]string{"in.parquet": string(file)})
}

func pipelineWith(from, steps, to string) string {
	return fmt.Sprintf("@source(\"file://%s\")\n\n%s\n\n@sink(\"file://%s\")\n\n@dlq(\"file://bad.jsonl\")\n", from, steps, to)
}

// leavesOf describes the columns of a Parquet file, as an independent library reads them.
func leavesOf(t *testing.T, dir, name string) (leaves []string) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	f, err := parquet.OpenFile(strings.NewReader(string(data)), int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}
	normalize := strings.NewReplacer("INT(64,true)", "INT64", "INT(32,true)", "INT32")
	for _, path := range f.Schema().Columns() {
		leaf, _ := f.Schema().Lookup(path...)
		leaves = append(leaves, strings.Join(path, ".")+" "+normalize.Replace(leaf.Node.Type().String()))
	}
	return leaves
}

func TestCopyKeepsEveryType(t *testing.T) {
	for _, name := range []string{"every", "every-int96", "every-duckdb", "deep", "nested", "lists", "times"} {
		t.Run(name, func(t *testing.T) {
			dir := typedSample(t, name)
			want := run(t, dir, copyPipeline("in.parquet", ""))
			run(t, dir, pipelineWith("in.parquet", "", "copy.parquet")).wantRows(t)
			if original, copied := leavesOf(t, dir, "in.parquet"), leavesOf(t, dir, "copy.parquet"); !slices.Equal(original, copied) {
				t.Errorf("original columns:\n%q\ncopied columns differ:\n%q", original, copied)
			}
			run(t, dir, copyPipeline("copy.parquet", "")).wantRows(t, want.rows...)
		})
	}
}

func TestCopyWithTheInferredContractKeepsTypes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := typedSample(t, "every")
	table, err := infer.Files([]string{filepath.Join(dir, "in.parquet")}, "", plan.ReadOptions{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	table.WidenLists()
	write(t, dir, "contracts/row.go", table.Struct("Row"))
	run(t, dir, strings.Replace(pipelineWith("in.parquet", "", "copy.parquet"), ")", `) @contract("contracts.Row")`, 1)).wantRows(t)
	want := leavesOf(t, dir, "in.parquet")
	want[slices.Index(want, "fine DECIMAL(38,30)")] = "fine STRING" // no Go type has that many decimal places
	if got := leavesOf(t, dir, "copy.parquet"); !slices.Equal(got, want) {
		t.Errorf("want columns\n%q, got\n%q", want, got)
	}
}

func TestValuesOfTypedFiles(t *testing.T) {
	const most = "999999999999999999999999999999999999.99"
	dir := typedSample(t, "every")
	for _, tc := range []struct {
		name, steps string
		want        []string
	}{
		{"wide decimals are numbers", `@step("aggregate", key=[], most="max(total)", least="min(total)", sum="sum(total)")`, []string{`{"most":` + most + `,"least":-` + most + `,"sum":9.50}`}},
		{"they sort", `@step("filter", where="edge != nil")  @step("sort", by=[edge])  @step("select", fields=[edge])`, []string{`{"edge":-9223372036854775809}`, `{"edge":9223372036854775808}`, `{"edge":18446744073709551616}`}},
		{"a product has the digits of both", `@step("aggregate", key=[], p="max(price * price)")`, []string{`{"p":99999999999999800000000000.0001}`}},
		{"hashes have no sign", `@step("filter", where="(hash ?? 0) > 1")  @step("aggregate", key=[], n="count_distinct(hash)", most="max(string(hash))")`, []string{`{"n":2,"most":"9223372036854775808"}`}},
		{"a float32 equals its constant", `@step("filter", where="single != nil && single >= 1.3")  @step("select", fields=[single])`, []string{`{"single":1.3}`, `{"single":3e+38}`}},
		{"nested values and bytes", `@step("limit", n=1)  @step("select", fields=[gaps, counts, by_day, bytes, fixed, local, clock, wait])`, []string{
			`{"gaps":[1,null],"counts":{"a":1,"b":null},"by_day":{"2024-05-01":1.5},"bytes":"\\xff009a","fixed":"\\xff00","local":"2024-05-01T12:00:00.123456789","clock":"17:00:00","wait":"1m30s"}`,
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			run(t, dir, pipelineWith("in.parquet", strings.ReplaceAll(tc.steps, "  ", "\n\n"), "out.jsonl")).wantRows(t, tc.want...)
		})
	}
}

func TestWideDecimalsInEveryFormat(t *testing.T) {
	dir := typedSample(t, "every")
	const selectStep = `@step("select", fields=[cents, total, edge, fine])`
	want := run(t, dir, pipelineWith("in.parquet", selectStep, "out.jsonl"))
	for _, file := range []string{"copy.avro", "copy.arrow"} {
		run(t, dir, pipelineWith("in.parquet", selectStep, file)).wantRows(t)
		run(t, dir, copyPipeline(file, "")).wantRows(t, want.rows...)
		run(t, dir, pipelineWith(file, "", "back.parquet")).wantRows(t)
		if got := leavesOf(t, dir, "back.parquet"); strings.Join(got, ", ") != "cents DECIMAL(5,2), total DECIMAL(38,2), edge DECIMAL(20,0), fine DECIMAL(38,30)" {
			t.Errorf("%s: columns = %q, want the four decimal types unchanged", file, got)
		}
	}
}

func TestStepsKeepHowValuesAreStored(t *testing.T) {
	dir := typedSample(t, "every")
	steps := `@step("filter", where="points != nil")

@step("explode", field=points)

@step("derive", other="id", price="(price ?? 0) + 1", text="upper(id ?? '')")

@step("cast", bytes="string")

@step("select", fields=[points, other, price, text, bytes])`
	run(t, dir, pipelineWith("in.parquet", steps, "out.parquet")).wantRows(t)
	want := []string{"points.x INT(16,true)", `points.odd "name", (1) STRING`, "points.tags.list.element STRING", "other UUID", "price DECIMAL(18,2)", "text STRING", "bytes STRING"}
	if got := leavesOf(t, dir, "out.parquet"); !slices.Equal(got, want) {
		t.Errorf("columns = %q, want %q", got, want)
	}
}

const storedContract = `package contracts

import "github.com/runink/runink/sdk"

type Row struct {
	ID    *string              'contract:"stored=uuid" pii:"id" mask:"hash"'
	Code  *string              'contract:"stored=bytes 1"'
	Price *sdk.Decimal[sdk.P2] 'contract:"stored=3 digits"'
	Point *sdk.JSON            'contract:"stored=struct(x int8; at time[ms]; keys list(string[uuid]))"'
}
`

func TestValueThatBreaksItsStoredTypeIsRejected(t *testing.T) {
	rows := [][2]string{
		{`{"id":"123e4567-e89b-12d3-a456-426614174000","code":"\\x41","price":9.99,"point":{"keys":[],"x":1}}`, ""},
		{`{"id":"123"}`, "not a UUID"},
		{`{"code":"A"}`, "hexadecimal"},
		{`{"code":"\\x4142"}`, "has 2 bytes"},
		{`{"price":10}`, "exceeds the 3 digits"},
		{`{"point":{"y":1}}`, "unexpected member"},
		{`{"point":{"x":1,"x":2}}`, "unexpected member"},
		{`{"point":{"x":128}}`, "int8: out of range"},
		{`{"point":[1]}`, "type mismatch"},
		{`{"point":{"at":"2024-05-01T00:00:00.000001Z"}}`, "millisecond"},
		{`{"point":{"keys":["a"]}}`, "not a UUID"},
	}
	var in strings.Builder
	for _, r := range rows {
		in.WriteString(r[0] + "\n")
	}
	dir := moduleWith(t, map[string]string{"contracts/c.go": strings.ReplaceAll(storedContract, "'", "`"), "in.jsonl": in.String()})
	dsl := strings.Replace(pipelineWith("in.jsonl", "", "out.parquet"), ")", `) @contract("contracts.Row")`, 1)
	got := run(t, dir, dsl)
	if got.err != nil || len(got.deadLetters) != len(rows)-1 {
		t.Fatalf("dead letters = %s, %v; want %d", got.deadLetters, got.err, len(rows)-1)
	}
	for i, deadLetter := range got.deadLetters {
		if want := rows[i+1][1]; !strings.Contains(deadLetter, want) {
			t.Errorf("%s does not contain %q", deadLetter, want)
		}
	}
	run(t, dir, copyPipeline("out.parquet", "")).wantRows(t, `{"id":"123e4567-e89b-12d3-a456-426614174000","code":"\\x41","price":9.99,"point":{"x":1,"at":null,"keys":[]}}`)

	// A masked value is not a UUID, so the column is stored as a string.
	got = run(t, dir, strings.Replace(dsl, `out.parquet"`, `out.parquet", mask=true`, 1))
	if got.err != nil || len(got.deadLetters) != len(rows)-2 || leavesOf(t, dir, "out.parquet")[0] != "id STRING" {
		t.Errorf("dead letters = %s, %v; want %d, and id stored as a string", got.deadLetters, got.err, len(rows)-2)
	}
}

const moneyContracts = `package contracts

import "github.com/runink/runink/sdk"

type Narrow struct{ Total *sdk.Decimal[sdk.P2] }

type Sum struct{ Total sdk.Decimal[sdk.P2] }

type Text struct{ Total *string }

type Float struct{ Total *float64 }

type Whole struct{ Edge *uint64 }
`

func TestContractConvertsWideDecimals(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := typedSample(t, "every")
	write(t, dir, "contracts/c.go", moneyContracts)
	for contract, want := range map[string]string{
		"Narrow": "9.50 null",
		"Text":   `"999999999999999999999999999999999999.99" "-999999999999999999999999999999999999.99" "9.50" null`,
		"Float":  "1e+36 -1e+36 9.5 null",
		"Whole":  "9223372036854775808 null",
	} {
		got := run(t, dir, strings.Replace(pipelineWith("in.parquet", "", "out.jsonl"), ")", `) @contract("contracts.`+contract+`")`, 1))
		if values := regexp.MustCompile(`\{"\w+":|\}`).ReplaceAllString(strings.Join(got.rows, " "), ""); got.err != nil || values != want {
			t.Errorf("%s: values = %s, %v; want %s", contract, values, got.err, want)
		}
	}
}

func TestContractThatIsNarrowerThanASum(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := moduleWith(t, map[string]string{"contracts/c.go": moneyContracts, "in.csv": "price\n1.5\n2\n"})
	const sum = `@step("aggregate", key=[], total="sum(decimal(price, 2) * 2)")`
	run(t, dir, pipelineWith("in.csv", sum, "out.jsonl")).wantRows(t, `{"total":7.00}`)
	run(t, dir, pipelineWith("in.csv", sum+` @contract("contracts.Sum")`, "out.jsonl")).wantError(t, "decimal(38,2)")
}

func TestNullOfJSONIsAValue(t *testing.T) {
	dir := typedSample(t, "every")
	for _, file := range []string{"copy.parquet", "copy.avro", "copy.arrow"} {
		run(t, dir, pipelineWith("in.parquet", "@step(\"select\", fields=[gaps])\n\n@step(\"explode\", field=gaps)", file)).wantRows(t)
		run(t, dir, copyPipeline(file, "")).wantRows(t, `{"gaps":1}`, `{"gaps":null}`, `{"gaps":null}`)
	}
}

func TestFilesOfPolars(t *testing.T) {
	rows := []string{`{"longs":[1,2],"city":"Oslo"}`, `{"longs":null,"city":null}`}
	for name, want := range map[string][]string{"parquet/testdata/polars.parquet": rows, "arrow/testdata/polars.arrow": rows, "arrow/testdata/polars-empty.arrow": {""}} {
		file, err := os.ReadFile("../format/" + name)
		if err != nil {
			t.Fatal(err)
		}
		run(t, moduleWith(t, map[string]string{"in": string(file)}), copyPipeline("in", "")).wantRows(t, want...)
	}
}

func TestLateNullInAListOfASmallFile(t *testing.T) {
	contract := "package contracts\n\nimport \"github.com/runink/runink/sdk\"\n\ntype Row struct {\n\tScores sdk.JSON `contract:\"stored=list(int64)\"`\n}\n"
	dir := moduleWith(t, map[string]string{"contracts/c.go": contract, "in.jsonl": strings.Repeat(`{"scores":[1]}`+"\n", 130_000) + `{"scores":[1,null]}` + "\n"})
	run(t, dir, strings.Replace(pipelineWith("in.jsonl", "", "lists.parquet"), ")", `) @contract("contracts.Row")`, 1)).wantRows(t)
	got := run(t, dir, copyPipeline("lists.parquet", ""))
	if got.err != nil || len(got.rows) != 130_001 || got.rows[130_000] != `{"scores":[1,null]}` {
		t.Errorf("got %d rows, dead letters %s, error %v; want 130,001 rows, the last with a null element", len(got.rows), got.deadLetters, got.err)
	}
}
