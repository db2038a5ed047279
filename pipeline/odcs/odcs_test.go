package odcs

import (
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/plan"
)

var fields = []plan.Field{
	{Name: "id", Type: "int64", Rules: []plan.Rule{{Name: "required"}}},
	{Name: "Unit Price", Type: "float64", Nullable: true},
	{Name: "name", Type: "string", Nullable: true, Doc: "as printed"},
	{Name: "paid", Type: "bool", Nullable: true},
	{Name: "day", Type: "time", Layout: "2006-01-02", Nullable: true},
	{Name: "sent", Type: "time", Layout: "02.01.2006 15:04", Nullable: true},
	{Name: "typed", Type: "time", Layout: "2 Jan 2006", Nullable: true},
	{Name: "at", Type: "time", Nullable: true},
	{Name: "price", Type: "decimal(2)", Nullable: true},
	{Name: "tags", Type: "[]string", Nullable: true},
	{Name: "sizes", Type: "[]int64", Nullable: true},
	{Name: "more", Type: "json", Nullable: true},
}

func TestRoundTrip(t *testing.T) {
	data, err := Write("sales", fields)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := Read(data, "")
	if err != nil || !reflect.DeepEqual(got, fields) {
		t.Errorf("Read() = %+v, %v; want %+v\n%s", got, err, fields, data)
	}
}

// Types that the standard lacks, such as those of a Parquet file, are kept in a custom property.
func TestOtherTypes(t *testing.T) {
	for _, typ := range []string{"float32", "duration", "int8", "uint32"} {
		data, err := Write("x", []plan.Field{{Name: "a", Type: typ}})
		if err != nil {
			t.Fatal(err)
		}
		if got, _, err := Read(data, ""); err != nil || got[0].Type != typ {
			t.Errorf("%s is read as %+v, %v", typ, got, err)
		}
	}
}

// The output of Write is valid according to the standard's JSON Schema.
func TestWrittenContractIsValid(t *testing.T) {
	const file = "../../../shared/schemas/odcs/odcs-json-schema-v3.1.0.json"
	if _, err := os.Stat(file); err != nil {
		t.Skip("the standard's JSON Schema was not found next to the checkout")
	}
	data, err := Write("sales", fields)
	if err != nil {
		t.Fatal(err)
	}
	var doc any
	if err := yaml.Unmarshal(data, &doc); err != nil {
		t.Fatal(err)
	}
	js, err := json.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	v, err := jsonschema.UnmarshalJSON(strings.NewReader(string(js)))
	if err != nil {
		t.Fatal(err)
	}
	s, err := jsonschema.NewCompiler().Compile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Validate(v); err != nil {
		t.Errorf("invalid contract: %v\n%s", err, data)
	}
}

func TestReadRejectsInvalidContracts(t *testing.T) {
	contract := func(property string) string {
		return "apiVersion: v3.1.0\nkind: DataContract\nid: a\nversion: 1.0.0\nstatus: active\nschema:\n  - name: s\n    properties:\n      - {name: a, " + property + "}\n"
	}
	for text, want := range map[string]string{
		"kind: Pod":                   "kind",
		"\t":                          "read contract",
		contract("logicalType: time"): "logicalType",
		contract("logicalType: number, physicalType: 'decimal(39,2)'"):          "38 digits",
		contract("logicalType: string, logicalTypeOptions: {maxLength: 3}"):     "maxLength",
		contract("logicalType: date, logicalTypeOptions: {format: EEE, d MMM}"): "read contract",
	} {
		if _, _, err := Read([]byte(text), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%q) error = %v, want %q", text, err, want)
		}
	}
	if _, _, err := Read([]byte(contract("logicalType: string")), "other"); err == nil {
		t.Error("Read accepted an unknown schema name")
	}
}

func TestUnsupportedRulesOnMembersAreReported(t *testing.T) {
	for _, other := range []string{
		"logicalType: time", "logicalType: string, unique: true", "logicalType: string, logicalTypeOptions: {pattern: '(?=a)'}",
		"logicalType: number, logicalTypeOptions: {maximum: .inf}", "logicalType: object, properties: {x: y}",
	} {
		data := []byte("{apiVersion: v3.1.0, kind: DataContract, schema: [{name: s, properties: [{name: a, logicalType: object, " +
			"properties: [{name: b, logicalType: string, tags: [pii]}, {name: c, " + other + "}]}]}]}")
		if got, unenforced, err := Read(data, ""); err != nil || len(unenforced) != 1 || got[0].PII == "" {
			t.Errorf("%s: Read = %v, %v, %v; want a PII column and one unenforced rule", other, got, unenforced, err)
		}
		if got, err := Describe(data); err != nil || got[0].Fields[0].PII == "" {
			t.Errorf("%s: Describe = %v, %v; want a PII column", other, got, err)
		}
		if _, err := ReadStrict(data, ""); err == nil {
			t.Errorf("%s: ReadStrict accepted the rule", other)
		}
	}
}
