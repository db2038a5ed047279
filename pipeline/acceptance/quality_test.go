package acceptance

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

const orderContracts = `package contracts

import (
	"time"
)

type Order struct {
	ID       int64
	Customer *int64
	State    *string
	Amount   *float64
	Placed   *time.Time
}

type Customer struct {
	ID int64
}
`

// moduleWith creates a Go module with the given files, and returns its directory.
func moduleWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "go.mod", "module example.org/files\n\ngo 1.26\n")
	for name, text := range files {
		write(t, dir, name, text)
	}
	return dir
}

func planOf(t *testing.T, dir, dsl string) *plan.Plan {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	return r.Plans[0]
}

func runPlan(t *testing.T, dir string, p *plan.Plan, opt local.Options) (*local.Result, error) {
	t.Helper()
	return local.Run(t.Context(), p, dir, nil, stock.Program(), opt)
}

// formatResults formats each result as "rule=value", followed by ! if the rule failed.
func formatResults(results []quality.Result) []string {
	var out []string
	for _, r := range results {
		text := r.Name + "=" + quality.FormatAmount(r.Value, r.Unit)
		if !r.Passed {
			text += "!"
		}
		out = append(out, text)
	}
	return out
}

// Each metric has the same value, however many slices read the source and whether or not the run spills to disk.
func TestQualityMetrics(t *testing.T) {
	const rows = 20_000 // several chunks
	var orders strings.Builder
	for i := range rows {
		id, customer, state, amount := i, fmt.Sprint(i%10), `"open"`, "5"
		switch i % 100 {
		case 0:
			customer = "null"
		case 1:
			customer = "77"
		case 2:
			state = "null"
		case 3:
			state = `"N/A"`
		case 4:
			amount = "-1"
		case 5:
			amount = "null"
		}
		if i >= rows-3 {
			id = 0 // the first row is in the first slice, and these are in the last
		}
		fmt.Fprintf(&orders, `{"id":%d,"customer":%s,"state":%s,"amount":%s}`+"\n", id, customer, state, amount)
	}
	dir := moduleWith(t, map[string]string{
		"contracts/c.go": orderContracts, "orders.jsonl": orders.String() + "no row\n", "customers.csv": "id\n0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n",
	})
	const dsl = `@source("file://orders.jsonl") @contract("contracts.Order") PARALLEL
@quality("rowCount", mustBeBetween=[19999, 20001])
@quality("rowCount", mustBeBetween=[0, 20000], severity=warn, name="ends are outside")
@quality("nullValues", column=customer, mustBeLessOrEqualTo=1, unit=percent)
@quality("nullValues", column=id)
@quality("missingValues", column=state, missingValues=["N/A"], mustBe=400)
@quality("invalidValues", column=state, validValues=[open, closed], severity=warn)
@quality("invalidValues", column=state, pattern="^[a-z]+$", mustNotBe=0)
@quality("range", column=amount, min=0, max=5, mustBeLessThan=200, severity=warn)
@quality("expression", holds="amount > 0", mustBeGreaterOrEqualTo=400)
@quality("duplicateValues", column=id, severity=warn)
@quality("duplicateValues", column=[customer, state], mustNotBeBetween=[0, 90], unit=percent)
@quality("reference", with=customers, on="customer=id", severity=warn)
@quality("reference", with=orders, on="customer=id", name="own")

@source("file://customers.csv") @contract("contracts.Customer")

@sink("file://first.jsonl", from=orders, when="id < 10")

@sink("file://rest.jsonl", from=orders, when="otherwise")

@dlq("file://bad.jsonl")
`
	want := []string{
		"rowCount=20000 rows", "ends are outside=20000 rows!", "nullValues(customer)=1 %", "nullValues(id)=0 rows",
		"missingValues(state)=400 rows", "invalidValues(state)=200 rows!", "invalidValues(state)-2=200 rows", "range(amount)=200 rows!",
		"expression(amount)=400 rows", "duplicateValues(id)=3 rows!", "duplicateValues(customer,state)=97.94 %", "reference(customer)=200 rows!", "own=0 rows",
	}
	for name, c := range map[string]struct {
		parallel string
		memory   int64
	}{"one slice": {}, "three slices": {parallel: "@parallel(3)"}, "on disk": {memory: 256 << 10}} {
		t.Run(name, func(t *testing.T) {
			p := planOf(t, dir, withCopies(t, dir, strings.Replace(dsl, "PARALLEL", c.parallel, 1)))
			res, err := runPlan(t, dir, p, local.Options{Memory: c.memory, TempDir: t.TempDir()})
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, formatResults(res.Quality)); diff != "" {
				t.Error(diff)
			}
			if first, rest := len(lines(t, dir, "first.jsonl")), len(lines(t, dir, "rest.jsonl")); first != 13 || rest != rows-13 {
				t.Errorf("the sinks have %d and %d rows, want 13 and %d; quality rules must not remove rows", first, rest, rows-13)
			}
		})
	}
}

func TestBlockingRuleStopsEveryOutput(t *testing.T) {
	dir := moduleWith(t, map[string]string{"in.csv": "id,state\n1,open\n2,\n", "other.csv": "n\n1\n", "out.csv": "of yesterday\n"})
	p := planOf(t, dir, `@source("file://in.csv")
@quality("missingValues", column=state, mustBeLessThan=10, unit=percent)
@quality("rowCount", mustBeGreaterThan=0)

@sink("file://out.csv")

@source("file://other.csv")

@sink("file://copy.csv", from=other)

@dlq("file://bad.jsonl")
`)
	_, err := runPlan(t, dir, p, local.Options{})
	qualityErr, ok := errors.AsType[*local.QualityError](err)
	if !ok || !strings.Contains(err.Error(), "rule missingValues(state) of in (p.dsl:2:1) measured 50 %, but it must be less than 10 %") {
		t.Fatalf("run error = %v, want a QualityError for missingValues(state)", err)
	}
	if got := formatResults(qualityErr.Result.Quality); !slices.Equal(got, []string{"missingValues(state)=50 %!", "rowCount=2 rows"}) {
		t.Errorf("results = %q, want missingValues failed at 50 percent and rowCount passed with 2 rows", got)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if got := lines(t, dir, "out.csv"); len(entries) != 4 || got[0] != "of yesterday" {
		t.Errorf("directory = %v, out.csv = %q; want 4 entries and out.csv unchanged", entries, got)
	}
}

// The outputs are complete and synced to disk before duplicate keys are counted. If the rule then fails, no output
// is published.
func TestBlockingRuleOfKeysStopsCompleteOutputs(t *testing.T) {
	dir := moduleWith(t, map[string]string{"in.csv": "id,state\n1,open\n1,open\n", "out.csv": "of yesterday\n"})
	p := planOf(t, dir, `@source("file://in.csv")
@quality("duplicateValues", column=[id, state])

@sink("file://out.csv")

@sink("file://packed.jsonl.gz", from=in)

@dlq("file://bad.jsonl")
`)
	_, err := runPlan(t, dir, p, local.Options{})
	if _, ok := errors.AsType[*local.QualityError](err); !ok {
		t.Fatalf("run error = %v, want a QualityError", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if got := lines(t, dir, "out.csv"); len(entries) != 3 || got[0] != "of yesterday" {
		t.Errorf("directory = %v, out.csv = %q; want 3 entries and out.csv unchanged", entries, got)
	}
}

func TestFreshness(t *testing.T) {
	dir := moduleWith(t, map[string]string{"contracts/c.go": orderContracts})
	p := planOf(t, dir, `@source("file://in.jsonl", on_error=fail) @contract("contracts.Order") @parallel(2)
@quality("freshness", column=placed, mustBeLessThan=2d, severity=warn)

@sink("file://out.csv")
`)
	placed := func(days int) string {
		return fmt.Sprintf(`{"id":1,"placed":%q}`+"\n", time.Now().AddDate(0, 0, -days).Format(time.RFC3339))
	}
	for name, c := range map[string]struct {
		rows   string
		days   float64 // negative if the rule has no value
		passed bool
	}{
		"the newest row counts": {placed(9) + placed(1) + `{"id":2}` + "\n" + placed(5), 1, true},
		"stale":                 {placed(3) + placed(30000), 3, false},
		"no time at all":        {`{"id":2}` + "\n", -1, false},
	} {
		t.Run(name, func(t *testing.T) {
			write(t, dir, "in.jsonl", c.rows)
			res, err := runPlan(t, dir, p, local.Options{})
			if err != nil {
				t.Fatal(err)
			}
			r := res.Quality[0]
			if r.Passed != c.passed || (r.Value == nil) != (c.days < 0) || r.Value != nil && int(*r.Value/86400+0.5) != int(c.days) {
				t.Errorf("result = %q, want %v days and passed = %t", formatResults(res.Quality), c.days, c.passed)
			}
		})
	}
}

func TestRulesOfAContract(t *testing.T) {
	const contract = `apiVersion: v3.1.0
kind: DataContract
id: orders
version: 1.0.0
status: active
schema:
  - name: orders
    properties:
      - {name: number, physicalName: id, logicalType: integer, required: true, unique: true}
      - name: state
        logicalType: string
        quality:
          - {type: text, description: Support sets it.}
          - {id: known_state, metric: invalidValues, arguments: {validValues: [open]}, mustBe: 0, severity: warning}
          - {metric: missingValues, arguments: {missingValues: [null, "N/A"]}, mustBeLessThan: 70, unit: percent}
    quality:
      - {metric: rowCount, mustBeGreaterThan: 1, mustBeLessThan: 4}
      - {metric: duplicateValues, arguments: {properties: [number, state]}, mustBe: 0}
      - {type: custom, engine: runink, implementation: {metric: expression, holds: id > 0}}
`
	dir := moduleWith(t, map[string]string{"o.odcs.yaml": contract, "in.jsonl": `{"id":1,"state":"open"}` + "\n" + `{"id":2,"state":"N/A"}` + "\n" + `{"id":2}` + "\n"})
	const dsl = "@source(\"file://in.jsonl\", on_error=fail) @contract(\"o.odcs.yaml\")\n\n@sink(\"file://out.csv\")\n"
	_, err := runPlan(t, dir, planOf(t, dir, dsl), local.Options{})
	qualityErr, ok := errors.AsType[*local.QualityError](err)
	if !ok || !strings.Contains(err.Error(), "duplicateValues(id) of in (o.odcs.yaml:9:88) measured 1 row") || strings.Contains(err.Error(), "known_state") {
		t.Fatalf("run error = %v, want a QualityError for duplicateValues(id) and not for known_state", err)
	}
	want := []string{"duplicateValues(id)=1 row!", "known_state=1 row!", "missingValues(state)=66.6667 %", "rowCount=3 rows", "duplicateValues(id,state)=0 rows", "expression(id)=0 rows"}
	if diff := cmp.Diff(want, formatResults(qualityErr.Result.Quality)); diff != "" {
		t.Error(diff)
	}
	if _, err := os.Stat(filepath.Join(dir, "out.csv")); !os.IsNotExist(err) {
		t.Errorf("Stat(out.csv) = %v, want the file not to exist", err)
	}
	for rule, want := range map[string]string{
		"{type: custom, engine: soda, mustBe: 1}":                        "line 20: quality rules of type custom are not supported",
		"{metric: rowCuont, mustBe: 1}":                                  `o.odcs.yaml:20:9: error[E112]: unknown metric "rowCuont"`,
		"{metric: rowCount, mustBe: 1, arguments: {sample: 10}}":         "rowCount does not accept sample=",
		"{metric: duplicateValues, arguments: {properties: [a, state]}}": `stream "in" has no column "a"`,
	} {
		write(t, dir, "o.odcs.yaml", contract+"      - "+rule+"\n")
		if o := run(t, dir, dsl); o.err == nil || !strings.Contains(o.err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, o.err, want)
		}
	}
}

// If a source is used only by a reference rule, it is read first. The rule then does not have to store the keys that
// have a match in that source.
func TestReferenceNeedsNoDiskForKnownKeys(t *testing.T) {
	const dsl = `@source("file://orders.csv")
@quality("reference", with=customers, on="customer=id", severity=warn)

@sink("file://out.csv")

@source("file://customers.csv")

@dlq("file://bad.jsonl")
`
	orders := "customer\n" + strings.Repeat("ann\nbob\n", 10_000)
	for customers, known := range map[string]bool{"id\nann\nbob\n": true, "id\ncarl\n": false} {
		dir := moduleWith(t, map[string]string{"orders.csv": orders, "customers.csv": customers})
		res, err := runPlan(t, dir, planOf(t, dir, dsl), local.Options{Memory: 256 << 10, TempDir: filepath.Join(dir, "absent")})
		switch {
		case known && (err != nil || !res.Quality[0].Passed):
			t.Errorf("known keys: result = %+v, %v; want the rule to pass", res, err)
		case !known && (err == nil || !strings.Contains(err.Error(), "temporary file")):
			t.Errorf("unknown keys must spill to disk, but the run returned %v", err)
		}
	}
}
