package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// synthContract has a column of every type, with rules that allow few values.
var synthContract = strings.ReplaceAll(`package contracts

import (
	"time"

	"github.com/runink/runink/sdk"
)

type Row struct {
	ID       int           'json:"id" contract:"min=1"'
	Small    int8          'json:"small" contract:"min=-128,max=-120"'
	Huge     uint64        'json:"huge" contract:"min=18446744073709551600"'
	Level    *int32        'json:"level" contract:"enum=3|5|8,min=4"'
	Share    float64       'json:"share" contract:"min=0.001,max=0.002"'
	Large    float32       'json:"large" contract:"max=-1e30"'
	Paid     bool          'json:"paid" contract:"enum=true"'
	Code     string        'json:"code" contract:"required,pattern=^[A-Z]{2}-\\d{4}(x|yz)?$"'
	Greek    *string       'json:"greek" contract:"pattern=^[α-ω]+$"'
	Loose    string        'json:"loose" contract:"pattern=.*"'
	State    *string       'json:"state" contract:"required,enum=open|NA|a \"b\";c"'
	Email    string        'json:"email"'
	Pieces   int           'json:"pieces" contract:"default=1,max=0"'
	At       time.Time     'json:"at" contract:"min=1969-12-31T23:59:00Z,max=1970-01-01T00:01:00Z"'
	Day      *time.Time    'json:"day" contract:"layout=02.01.2006,min=2024-02-27T12:00:00Z,max=2024-03-02T00:00:00Z"'
	Seen     time.Time     'json:"seen" contract:"epoch=ms,max=2020-01-01T00:00:00Z"'
	Wait     time.Duration 'json:"wait" contract:"min=90s,max=2d"'
	Tags     sdk.List[string] 'json:"tags"'
	Readings sdk.List[float64] 'json:"readings"'
}
`, "'", "`")

const synthODCS = `apiVersion: v3.1.0
kind: DataContract
schema:
  - name: orders
    properties:
      - {name: price, logicalType: number, physicalType: "decimal(9,2)", required: true, logicalTypeOptions: {minimum: 0, maximum: 20}}
      - {name: day, logicalType: date}
      - {name: more, logicalType: object}
`

var breaksNote = regexp.MustCompile(`(?m)^row \d+ breaks (.*)$`)

// The target pipeline accepts the valid rows, and rejects each invalid row for the rule that synth reports.
func TestSynthRowsKeepAndBreakTheContract(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const inGo = `@contract("contracts.Row")`
	for _, tt := range []struct {
		file, source, contract string
		broken                 int
	}{
		{"in.csv", "", inGo, 47},
		{"in.txt", `, format=csv, delimiter=";", decimal=",", null=["NA"], header=false, encoding="windows-1253"`, inGo, 47},
		{"in.tsv", `, encoding="utf-16le"`, inGo, 47},
		{"in.jsonl", "", inGo, 47},
		{"in.parquet", "", inGo, 33},
		{"in.avro", "", inGo, 33},
		{"in.arrow", "", inGo, 33},
		{"odcs.csv", "", `@contract("c.yaml")`, 7},
		{"odcs.json", "", `@contract("c.yaml")`, 7},
		{"odcs.parquet", "", `@contract("c.yaml")`, 5},
	} {
		t.Run(tt.file, func(t *testing.T) {
			dir := goModule(t, map[string]string{
				"contracts/row.go": synthContract, "c.yaml": synthODCS,
				"p.dsl": fmt.Sprintf("@source(\"file://%s\"%s) %s\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n", tt.file, tt.source, tt.contract),
			})
			dsl := filepath.Join(dir, "p.dsl")
			rows, notes, status := runink(t, "", "synth", dsl, "--rows", "300", "--break", "all")
			if err := os.WriteFile(filepath.Join(dir, tt.file), []byte(rows), 0o644); err != nil || status != 0 {
				t.Fatal(err, notes)
			}
			var want, got []string
			byOffset := map[int]string{}
			for _, m := range breaksNote.FindAllStringSubmatch(notes, -1) {
				want = append(want, m[1])
			}
			if _, stderr, status := runink(t, "", "run", "--local", dsl); status != 0 {
				t.Fatal(stderr)
			}
			for line := range strings.Lines(readTextFile(t, dir, "bad.jsonl")) {
				var letter struct {
					Kind, Rule, Field string
					Offset            int
				}
				if err := json.Unmarshal([]byte(line), &letter); err != nil {
					t.Fatal(err)
				}
				if letter.Kind == "decode" {
					letter.Rule = "type"
				}
				byOffset[letter.Offset] = letter.Field + ":" + letter.Rule
			}
			for _, offset := range slices.Sorted(maps.Keys(byOffset)) {
				got = append(got, byOffset[offset])
			}
			if !slices.Equal(got, want) || len(want) != tt.broken {
				t.Errorf("rejected %d: %v\nwant %d: %s", len(got), got, tt.broken, notes)
			}
			if good := readTextFile(t, dir, "out.jsonl"); strings.Count(good, "\n") != 300 || !strings.Contains(good, ":null") {
				t.Errorf("accepted rows = %d, want 300 including some nulls: %.500s", strings.Count(good, "\n"), good)
			}
		})
	}
}

func readTextFile(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestSynthCommand(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Chdir(goModule(t, map[string]string{
		"all/row.go": synthContract, "c.yaml": synthODCS,
		"none/row.go": "package contracts\n\ntype Row struct {\n\tN int `contract:\"min=5,max=4\"`\n}\n",
		"book.dsl":    "@source(\"file://a.xlsx\", on_error=fail) @contract(\"c.yaml\")\n\n@sink(\"file://x.csv\")\n",
		"two.dsl":     "@source(\"file://a.csv\", name=\"a\") @contract(\"contracts.Row\")\n\n@sink(\"file://x.csv\")\n\n@source(\"file://b.csv\", name=\"b\") @contract(\"c.yaml\")\n\n@sink(\"file://y.csv\", from=\"b\")\n\n@dlq(\"file://bad.jsonl\")\n",
	}))
	for _, tt := range []struct {
		args, want string
		status     int
	}{
		{"two.dsl --source b --rows 0", "price,day,more\n", clibase.ExitOK},
		{"c.yaml --rows 0 --format json", "[\n]\n", clibase.ExitOK},
		{"c.yaml --rows 0 --break price:min", `{"price":-0.01,`, clibase.ExitOK},
		{"all/row.go#Row --rows 2", `{"id":2,`, clibase.ExitOK},
		{"all/row.go --rows 0 --break all", "no value was found that breaks loose:pattern", clibase.ExitOK},
		{"all/row.go --break small:min", "found no value that breaks small:min", clibase.ExitNotFound},
		{"all/row.go --break email:min", "email:min is not a rule that a jsonl row can break", clibase.ExitUsage},
		{"all/row.go --break email", "is not COLUMN:RULE", clibase.ExitUsage},
		{"none/row.go", `found no value for column "n"`, clibase.ExitUsage},
		{"two.dsl", "--source must be one of: a, b", clibase.ExitUsage},
		{"c.yaml --format xls", "supported formats: csv", clibase.ExitUsage},
		{"c.yaml --rows -1", "must not be negative", clibase.ExitUsage},
		{"book.dsl", "writing xlsx files is not supported", clibase.ExitCode(errs.E(errs.Unimplemented, "", ""))},
		{"rows.csv", "is not a FILE.dsl", clibase.ExitUsage},
	} {
		out, stderr, status := runink(t, "", append([]string{"synth"}, strings.Fields(tt.args)...)...)
		if status != tt.status || !strings.Contains(out+stderr, tt.want) || status != clibase.ExitOK && out != "" {
			t.Errorf("synth %s: status %d, want %d and output containing %q\n%s%s", tt.args, status, tt.status, tt.want, out, stderr)
		}
	}
	rows := func(seed string) string {
		out, _, _ := runink(t, "", "synth", "all/row.go", "--seed", seed)
		return out
	}
	if first := rows("1"); first != rows("1") || first == rows("2") {
		t.Error("the rows are not determined by the seed")
	}
}
