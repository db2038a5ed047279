package local_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/enginetest"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// runPlan runs a plan on data in a new directory, and returns its outputs by block.
func runPlan(t testing.TB, p *plan.Plan, data map[string]string, params map[string]string, opt local.Options) (map[string]string, *local.Result, error) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range data {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	res, err := local.Run(context.Background(), p, dir, params, engine.Program{}, opt)
	out := map[string]string{}
	if err == nil {
		for _, o := range res.Outputs {
			b, err := os.ReadFile(o.Path)
			if err != nil {
				t.Fatal(err)
			}
			if int64(len(b)) != o.Bytes {
				t.Errorf("%s: the file has %d bytes, but the result reports %d", o.Block, len(b), o.Bytes)
			}
			out[o.Block] = string(b)
		}
	}
	leftovers, _ := filepath.Glob(filepath.Join(dir, "*", ".*tmp*"))
	if len(leftovers) > 0 {
		t.Errorf("temporary files left: %v", leftovers)
	}
	return out, res, err
}

func TestLocalRunAgainstIndependentComputation(t *testing.T) {
	data := enginetest.Data("jsonl", 20000, 7)
	out, res, err := runPlan(t, enginetest.Pipeline(false, "jsonl"), map[string]string{"trips.jsonl": data}, nil, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	type group struct {
		n          int64
		total, sum float64
		low        int64
		last       time.Time
	}
	groups := map[string]*group{}
	rejects := map[string]int64{}
	rows := 0
	for line := range strings.Lines(data) {
		var r enginetest.TripJSON
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		if r.ID != nil && strings.Contains(string(*r.ID), ".") {
			rejects["decode"]++
			continue
		}
		if r.ID == nil || len(r.City) != 3 || strings.Contains(r.City, `"`) || r.Delay > 500 || r.Kind != nil && *r.Kind == "boat" {
			rejects["contract"]++
			continue
		}
		kind := "bus"
		if r.Kind != nil {
			kind = *r.Kind
		}
		if !(r.Delay > 15.0/3 || kind == "rail") {
			continue
		}
		if r.Seats == 0 {
			rejects["step"]++
			continue
		}
		rows++
		id, _ := r.ID.Int64()
		score := id%r.Seats*10 - 3
		tag := strings.ToLower(r.City) + "-" + fmt.Sprint(r.Seats%3)
		if r.Late {
			tag = "NONE"
			if r.Kind != nil {
				tag = strings.ToUpper(kind)
			}
		}
		at, err := time.Parse("2006/01/02 15:04", r.At)
		if err != nil {
			t.Fatal(err)
		}
		g := groups[r.City+"|"+tag]
		if g == nil {
			g = &group{low: math.MaxInt64}
			groups[r.City+"|"+tag] = g
		}
		g.n++
		g.total += r.Delay / 60
		g.sum += r.Delay
		g.low = min(g.low, score)
		if at.After(g.last) {
			g.last = at
		}
	}
	if got := int64(strings.Count(out["bad"], "\n")); got != rejects["decode"]+rejects["contract"]+rejects["step"] {
		t.Errorf("%d dead letters, want %v", got, rejects)
	}
	if c := res.Counts["trips"]; c.Rejected["decode"] != rejects["decode"] || c.Rejected["contract"] != rejects["contract"] || c.In != 20000 || c.Bytes != int64(len(data)) {
		t.Errorf("counts of trips: %+v, want rejects %v", c, rejects)
	}
	if c := res.Counts["scored"]; c.Rejected["step"] != rejects["step"] || c.Out != int64(rows) {
		t.Errorf("counts of scored: %+v, want %d rows, %d rejects", c, rows, rejects["step"])
	}
	if got := strings.Count(out["rows"], "\n"); got != rows+1 {
		t.Errorf("%d csv lines, want %d and a header", got, rows)
	}
	seen := 0
	for _, sink := range []string{"late", "rest"} {
		for line := range strings.Lines(out[sink]) {
			var r struct {
				City, Tag  string
				N, Low     int64
				Total, Avg float64
				Last       time.Time
			}
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatal(err)
			}
			seen++
			g := groups[r.City+"|"+r.Tag]
			if g == nil {
				t.Fatalf("unexpected group %s", line)
			}
			if r.N != g.n || r.Low != g.low || !r.Last.Equal(g.last) || math.Abs(r.Total-g.total) > 1e-6 || math.Abs(r.Avg-g.sum/float64(g.n)) > 1e-9 {
				t.Errorf("group %s: want %+v", line, g)
			}
			if (r.Avg > 15) != (sink == "late") {
				t.Errorf("row %s was routed to the wrong sink, %s", line, sink)
			}
		}
	}
	if seen != len(groups) {
		t.Errorf("%d groups, want %d", seen, len(groups))
	}
}

func TestDeadLettersHoldOriginals(t *testing.T) {
	data := enginetest.Data("csv", 3000, 3)
	for _, split := range []bool{false, true} {
		out, _, err := runPlan(t, enginetest.Pipeline(split, "csv"), map[string]string{"trips.csv": data}, nil, local.Options{})
		if err != nil {
			t.Fatal(err)
		}
		kinds := map[string]int{}
		for line := range strings.Lines(out["bad"]) {
			var r struct {
				Kind, Rule, Field, Step, Source, Original, Error string
				Offset                                           int
			}
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatal(err)
			}
			if r.Source != "trips" || r.Original == "" || !strings.HasPrefix(data[r.Offset:], r.Original) {
				t.Fatalf("split %t: the original record is not at the reported offset: %s", split, line)
			}
			kinds[r.Kind+" "+r.Rule+" "+r.Field+" "+r.Step]++
		}
		for _, k := range []string{"contract pattern city trips", "contract max delay trips", "contract enum kind trips", "step   scored", "decode  id trips", "contract required id trips"} {
			if kinds[k] == 0 {
				t.Errorf("split %t: no dead letter of kind %q in %v", split, k, kinds)
			}
		}
	}
}

func TestResultIndependentOfWorkersAndSlices(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, format := range []string{"jsonl", "csv"} {
		data := map[string]string{"trips." + format: enginetest.Data(format, 30000, 11)}
		var first map[string]string
		for _, split := range []bool{false, true} {
			for _, workers := range []int{1, 2, 7} {
				out, _, err := runPlan(t, enginetest.Pipeline(split, format), data, nil, local.Options{Workers: workers})
				if err != nil {
					t.Fatal(err)
				}
				if first == nil {
					first = out
					continue
				}
				for block := range first {
					// Each slice writes its own dead letters, so the lines are the same but their order differs.
					a, b := first[block], out[block]
					if split && block == "bad" {
						a, b = sortedLines(a), sortedLines(b)
					}
					if a != b {
						t.Errorf("%s: %s differs with split=%t workers=%d", format, block, split, workers)
					}
				}
			}
		}
	}
}

func sortedLines(s string) string {
	lines := bytes.SplitAfter([]byte(s), []byte("\n"))
	strs := make([]string, len(lines))
	for i, l := range lines {
		strs[i] = string(l)
	}
	slices.Sort(strs)
	return strings.Join(strs, "")
}

func TestFailedRunPublishesNothing(t *testing.T) {
	p := enginetest.Pipeline(true, "jsonl")
	p.Blocks[2].OnError, p.Blocks[2].DLQ = "fail", ""
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("trips.jsonl", enginetest.Data("jsonl", 20000, 5))
	write("out/late.jsonl", "before\n")
	_, err := local.Run(context.Background(), p, dir, nil, engine.Program{}, local.Options{})
	if errs.KindOf(err) != errs.Invalid || !strings.Contains(err.Error(), "trips.dsl:3:5") || !strings.Contains(err.Error(), "division by zero") {
		t.Fatalf("got error %v, want the step's location and the reason", err)
	}
	entries, _ := os.ReadDir(filepath.Join(dir, "out"))
	got, _ := os.ReadFile(filepath.Join(dir, "out/late.jsonl"))
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == "bad.failed.jsonl" })
	if len(entries) != 1 || string(got) != "before\n" {
		t.Errorf(`out contains %v and late.jsonl = %q; want only late.jsonl, with "before\n"`, entries, got)
	}
}

func TestLocalRunRejectsBadInput(t *testing.T) {
	good := enginetest.Data("jsonl", 10, 1)
	for _, tc := range []struct {
		name   string
		change func(p *plan.Plan)
		params map[string]string
		kind   errs.Kind
		text   string
	}{
		{"unknown parameter", func(*plan.Plan) {}, map[string]string{"mni": "3"}, errs.Invalid, "mni"},
		{"parameter of the wrong type", func(*plan.Plan) {}, map[string]string{"min": "many"}, errs.Invalid, "min"},
		{"missing parameter", func(p *plan.Plan) { p.Params[0].Required = true }, nil, errs.Invalid, "min"},
		{"missing source", func(p *plan.Plan) { p.Blocks[0].URI = "file://none.jsonl" }, nil, errs.NotFound, "trips.dsl:1:5"},
		{"unknown scheme", func(p *plan.Plan) { p.Blocks[0].URI = "s3://b/k" }, nil, errs.Unimplemented, "trips.dsl:1:5"},
		{"unknown format", func(p *plan.Plan) { p.Blocks[0].Format = "avro" }, nil, errs.Unimplemented, "avro"},
		{"two sinks with the same file", func(p *plan.Plan) { p.Blocks[6].URI = p.Blocks[5].URI }, nil, errs.Invalid, "both write"},
		{"bad expression", func(p *plan.Plan) { p.Blocks[1].Step.Where = "delay >" }, nil, errs.Invalid, "delay >"},
		{"Go step", func(p *plan.Plan) { p.Blocks[1].Step.Kind = plan.StepPred }, nil, errs.Unimplemented, "binary"},
		{"newer plan", func(p *plan.Plan) { p.Version = 99 }, nil, errs.Invalid, "99"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := enginetest.Pipeline(false, "jsonl")
			tc.change(p)
			_, _, err := runPlan(t, p, map[string]string{"trips.jsonl": good}, tc.params, local.Options{})
			if errs.KindOf(err) != tc.kind || !strings.Contains(fmt.Sprint(err), tc.text) {
				t.Errorf("error %v (%v), want %v with %q", err, errs.KindOf(err), tc.kind, tc.text)
			}
		})
	}
}

func TestFileModes(t *testing.T) {
	p := enginetest.Pipeline(false, "jsonl")
	_, res, err := runPlan(t, p, map[string]string{"trips.jsonl": enginetest.Data("jsonl", 100, 1)}, nil, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range res.Outputs {
		fi, err := os.Stat(o.Path)
		if err != nil {
			t.Fatal(err)
		}
		want := os.FileMode(0o644)
		if o.Block == "bad" {
			want = 0o600
		}
		if fi.Mode() != want {
			t.Errorf("%s has mode %v, want %v", o.Block, fi.Mode(), want)
		}
	}
}

// Dead letters from several slices, including those of an aggregate, can go to a single slice.
func TestDeadLettersFromOtherSlices(t *testing.T) {
	data := map[string]string{"trips.jsonl": enginetest.Data("jsonl", 20000, 13)}
	// The aggregate rejects a result row whose "low" value does not fit in an int8.
	narrow := func(p *plan.Plan) *plan.Plan {
		s := p.Schemas["sums"]
		s.Fields = slices.Clone(s.Fields)
		s.Fields[5].Type = "int8"
		p.Schemas["sums"] = s
		p.Blocks[3].OnError, p.Blocks[3].DLQ = "dlq", "bad"
		p.Edges = append(p.Edges, plan.Edge{ID: len(p.Edges), From: "sums", Port: "rejected", To: "bad"})
		for i := range p.Blocks[3].Step.Exprs {
			if e := &p.Blocks[3].Step.Exprs[i]; e.Name == "low" {
				e.Expr, e.Type = "max(score)", "int8"
			}
		}
		return p
	}
	want, res, err := runPlan(t, narrow(enginetest.Pipeline(false, "jsonl")), data, nil, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if res.Counts["sums"].Rejected["step"] == 0 || res.Counts["sums"].Out == 0 {
		t.Fatalf("the test data does not cover this case: %+v", res.Counts["sums"])
	}
	p := narrow(enginetest.Pipeline(true, "jsonl"))
	for i := range p.Slices {
		p.Slices[i].Blocks = slices.DeleteFunc(p.Slices[i].Blocks, func(b string) bool { return b == "bad" })
	}
	p.Slices = append(p.Slices, plan.Slice{Name: "dead", Blocks: []string{"bad"}})
	p.Regions[0].Slices = append(p.Regions[0].Slices, "dead")
	for i := range p.Edges {
		if p.Edges[i].To == "bad" {
			p.Edges[i].Remote = true
		}
	}
	got, _, err := runPlan(t, p, data, nil, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for block := range want {
		a, b := want[block], got[block]
		if block == "bad" {
			a, b = sortedLines(a), sortedLines(b)
		}
		if a != b {
			t.Errorf("%s differs: %d bytes with one slice, %d with several", block, len(a), len(b))
		}
	}
}

// The error for an invalid source file names the block that reads it, and has a hint.
func TestInvalidSourceFiles(t *testing.T) {
	for _, tc := range []struct {
		name, text string
		want, hint string
	}{
		{"empty", "", "the file is empty", "id,city,delay,at,kind,late,seats"},
		{"no such column", "city,delay\nSLC,1\n", `column "id" not found; the file has "city", "delay"`, "mark the contract's field as optional"},
		{"column twice", "id,id\n1,2\n", `column "id" appears twice in the header`, "rename one"},
		{"no header", "\"id\n", "is not a valid header", "id,city,delay"},
		{"a byte too long", "id,city,delay,at,kind,late,seats\n1\n" + strings.Repeat("x", 16<<20+1) + "\n2\n", "the record at byte 35 is longer than", "the format that its name suggests"},
		{"no lines", strings.Repeat("x", 17<<20), "is longer than", "the format that its name suggests"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, _, err := runPlan(t, enginetest.Pipeline(false, "csv"), map[string]string{"trips.csv": tc.text}, nil, local.Options{})
			if errs.KindOf(err) != errs.Invalid || !strings.HasPrefix(err.Error(), "trips.dsl:1:5: source trips: ") || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
			if hint := errs.HintOf(err); !strings.Contains(hint, tc.hint) {
				t.Errorf("hint %q, want %q", hint, tc.hint)
			}
		})
	}
	_, _, err := runPlan(t, enginetest.Pipeline(false, "csv"), nil, nil, local.Options{})
	if errs.KindOf(err) != errs.NotFound || errs.HintOf(err) == "" {
		t.Errorf("missing file: got error %v with hint %q, want NotFound with a hint", err, errs.HintOf(err))
	}
}
