package acceptance

import (
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/tools/testenv"
)

// A pipeline with no contract and no Go code infers its columns from its file.
func TestSourceWithoutContract(t *testing.T) {
	const dsl = `Feature: F

  Scenario: S

    @source("file://sales.csv", name="sales")
    Given sales

    @step("aggregate", key=["Shop"], total="sum(Unit Price)", last="max(Day)", name="shops")
    When they are summed

    @sink("file://out.jsonl")
    Then they are stored

    @dlq("file://bad.jsonl")
`
	dir := t.TempDir()
	write(t, dir, "sales.csv", "Shop;Unit Price;Day;Zip\nA;1.234,50;31.12.2023;01234\nB;2,25;02.01.2024;1\nA;NA;03.01.2024;2\n")
	got := run(t, dir, dsl)
	if got.err != nil {
		t.Fatal(got.err)
	}
	if want := []string{`{"Shop":"A","total":1234.5,"last":"03.01.2024"}`, `{"Shop":"B","total":2.25,"last":"02.01.2024"}`}; !slices.Equal(got.rows, want) {
		t.Errorf("rows = %s, want %s", strings.Join(got.rows, "\n"), want)
	}
	if got := run(t, dir, strings.Replace(dsl, "sales.csv", "none.csv", 1)); got.err == nil || !strings.Contains(got.err.Error(), "no file to infer its columns from") {
		t.Errorf("missing file: error = %v, want \"no file to infer its columns from\"", got.err)
	}
}

// NA means null in a column of numbers and Namibia in a column of countries, even after the sampled part of the
// file.
func TestNullMarkerBeyondTheSample(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	write(t, dir, "sales.csv", "country,amount\nDE,1\nFR,NA\n"+strings.Repeat("DE,5\n", 2<<20)+"NA,NA\n")
	got := run(t, dir, `Feature: F

  Scenario: S

    @source("file://sales.csv", name="sales")
    Given sales

    @step("aggregate", key=["country"], rows="count()", total="sum(amount)", name="sums")
    When they are summed

    @sink("file://out.jsonl")
    Then they are stored

    @dlq("file://bad.jsonl")
`)
	if got.err != nil {
		t.Fatal(got.err)
	}
	if want := []string{`{"country":"DE","rows":2097153,"total":10485761}`, `{"country":"FR","rows":1,"total":null}`, `{"country":"NA","rows":1,"total":null}`}; !slices.Equal(got.rows, want) {
		t.Errorf("rows = %s, want %s", strings.Join(got.rows, "\n"), want)
	}
}

// A contract may be an Open Data Contract Standard file, and its rules are enforced.
func TestStandardContract(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "contracts/town.odcs.yaml", `apiVersion: v3.1.0
kind: DataContract
id: towns
version: 1.0.0
status: active
schema:
  - name: towns
    properties:
      - {name: id, logicalType: integer, required: true, logicalTypeOptions: {minimum: 1}}
      - {name: name, logicalType: string}
`)
	write(t, dir, "in.csv", "id,name\n1,Lima\n0,Quito\n,Cali\n2,\n")
	got := run(t, dir, strings.NewReplacer("FILE", "in.csv", "KEYS", "", "contracts.TYPE", "contracts/town.odcs.yaml").Replace(copyPipelineDSL))
	if got.err != nil || !slices.Equal(got.rows, []string{`{"id":1,"name":"Lima"}`, `{"id":2,"name":null}`}) || len(got.deadLetters) != 2 {
		t.Errorf("rows = %q, dead letters = %q, err = %v; want rows 1 and 2, and 2 dead letters", got.rows, got.deadLetters, got.err)
	}
}

func TestInferredTypes(t *testing.T) {
	for _, tc := range []struct {
		name, text string
		want       string // name:type for each column, followed by ? if it is nullable, and by its layout
		reading    string
	}{
		{"numbers", "a,b,c,d\n1,1.50,01,-2\n20,3,2,99999999999999999999\n", "a:int64 b:float64 c:string d:string", ""},
		{"truth values and missing ones", "a,b\nTRUE,\nfalse,1\n", "a:bool b:int64?", ""},
		{"dates", "a,b,c,d\n2024-01-31,01/02/2024,31/01/2024,2024-01-31 10:00:00\n", "a:time 2006-01-02 b:string c:time 02/01/2006 d:time 2006-01-02 15:04:05", ""},
		{"JSON", `{"a":1,"b":"1","c":[1],"e":{"x":1}}` + "\n" + `{"a":1.5,"b":null,"d":"2024-01-31T00:00:00Z"}`, "a:float64 b:string? c:[]int64? e:json? d:time?", ""},
		{"decimal commas", "a;b\n1,5;1.234\n2,25;2\n", "a:float64 b:int64", ", ."},
		{"a comma with two meanings", "a;b\n1,234;x\n", "a:string b:string", ""},
		{"years are names, other numbers are not", "land,1990,2000\nx,1,2\n", "land:string 1990:int64 2000:int64", ""},
		{"no header", "1,x\n2,y\n", "c1:int64 c2:string", ""},
		{"a title", "Sales of May,,\n\na,b,c\n1,2,3\n", "a:int64 b:int64 c:int64", ""},
		{"row numbers without a name", ",a,b\n0,x,3\n1,y,4\n", "c1:int64 a:string b:int64", ""},
		{"NA that is a country", "id,land,sum\n1,NA,5\n2,DE,NA\n", "id:int64 land:string sum:int64?", ""},
		{"blank last rows", "a,b\n1,x\n,\n", "a:int64 b:string", ""},
		{"a broken line", `{"a":1}` + "\n" + `{"b":1}` + "\n" + `{"a":2,"b":}` + "\n", "a:int64? b:int64?", ""},
		{"one column", "a\nx\ny\n", "a:string", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := infer.Read(strings.NewReader(tc.text), "", plan.ReadOptions{}, 5)
			if err != nil {
				t.Fatal(err)
			}
			var parts []string
			for _, f := range got.Fields {
				p := f.Name + ":" + f.Type
				if f.Nullable {
					p += "?"
				}
				if f.Layout != "" {
					p += " " + f.Layout
				}
				parts = append(parts, p)
			}
			if s := strings.Join(parts, " "); s != tc.want {
				t.Errorf("got %s, want %s; notes %+v", s, tc.want, got.Notes)
			}
			if s := strings.TrimSpace(got.ReadOptions.Decimal + " " + got.ReadOptions.Thousands); s != tc.reading {
				t.Errorf("decimal and thousands are %q, want %q", s, tc.reading)
			}
		})
	}
}

func TestRuleOfAMemberIsEnforcedOrRefused(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.jsonl", `{"o":{"id":1}}`)
	write(t, dir, "c.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: c, properties: [{name: o, logicalType: object, properties: [{name: id, logicalType: integer, unique: true}]}]}]}")
	run(t, dir, strings.Replace(sourceAndStep("in.jsonl", "", ""), "name=src)", `name=src) @contract("c.yaml")`, 1)).wantError(t, "cannot be enforced")
}
