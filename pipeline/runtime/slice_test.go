package runtime_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/enginetest"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

func withData(t testing.TB, rows int) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "trips.jsonl"), []byte(enginetest.Data("jsonl", rows, 9)), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// runLocal runs the entire plan locally and returns the contents of its output files, by block name.
func runLocal(t testing.TB, p *plan.Plan, dir string) map[string]string {
	t.Helper()
	res, err := local.Run(context.Background(), p, dir, nil, engine.Program{}, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, o := range res.Outputs {
		b, err := os.ReadFile(o.Path)
		if err != nil {
			t.Fatal(err)
		}
		out[o.Block] = string(b)
	}
	return out
}

// checkDone compares the output parts of all slices with the output of the local run.
func checkDone(t *testing.T, p *plan.Plan, got map[string]*result, want map[string]string) {
	t.Helper()
	joined := map[string]string{}
	for _, s := range p.Slices {
		r := got[s.Name]
		if r.err != nil || r.done == nil {
			t.Fatalf("slice %s: %v, %+v", s.Name, r.err, r.fail)
		}
		for _, part := range r.done.Parts {
			text := r.out[part.Block]
			sum := sha256.Sum256([]byte(text))
			if part.Digest != "sha256:"+hex.EncodeToString(sum[:]) || part.Bytes != int64(len(text)) {
				t.Errorf("slice %s: part %+v does not describe the %d bytes of %s", s.Name, part, len(text), part.Block)
			}
			rows := int64(strings.Count(text, "\n"))
			if strings.HasPrefix(text, "id,") {
				rows--
			}
			if part.Rows != rows {
				t.Errorf("slice %s: %d rows in %s, but the part reports %d", s.Name, rows, part.Block, part.Rows)
			}
			if strings.HasPrefix(text, `{"kind":`) {
				text = unsealDeadLetters(t, "r1", text)
			}
			joined[part.Block] += text
		}
	}
	for block, text := range want {
		if joined[block] != text {
			t.Errorf("%s: %d bytes from slices, %d from the local run", block, len(joined[block]), len(text))
		}
	}
}

// transports lists the ways in which two processes can be connected.
var transports = []struct {
	name   string
	remote bool
}{{"link on a node", false}, {"link between nodes", true}}

func TestSlicesEqualLocalRun(t *testing.T) {
	p := enginetest.Pipeline(true, "jsonl")
	dir := withData(t, 30000)
	want := runLocal(t, p, dir)
	for _, transport := range transports {
		t.Run(transport.name, func(t *testing.T) {
			n := &node{t: t, plan: p, dir: dir, run: "r1", epoch: 3, remote: transport.remote, ca: newTestCA(t)}
			checkDone(t, p, n.start(t.Context())(), want)
		})
	}
}

// Slices behave the same whether they read only their part of the plan or all of it. This includes runs that mix
// both modes, and plans whose regions share a dead-letter output.
func TestSlicesWithPartialPlans(t *testing.T) {
	twoRegions := enginetest.Pipeline(true, "jsonl")
	addRegion(twoRegions, enginetest.Pipeline(true, "jsonl"))
	for _, tc := range []struct {
		name  string
		plan  *plan.Plan
		parts func(slice string) bool
	}{
		{"one slice", enginetest.Pipeline(false, "jsonl"), func(string) bool { return true }},
		{"one region", enginetest.Pipeline(true, "jsonl"), func(string) bool { return true }},
		{"two regions", twoRegions, func(string) bool { return true }},
		{"some of them", twoRegions, func(slice string) bool { return strings.HasPrefix(slice, "sum") }},
		{"the others", twoRegions, func(slice string) bool { return !strings.HasPrefix(slice, "sum") }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := withData(t, 3000)
			want := runLocal(t, tc.plan, dir)
			n := &node{t: t, plan: tc.plan, dir: dir, run: "r1", epoch: 3, parts: tc.parts}
			checkDone(t, tc.plan, n.start(t.Context())(), want)
		})
	}
}

const memoryHeavyDSL = `@herd("analytics")
Feature: Steps that hold rows

  Scenario: All of them

    @source("file://orders.csv", name="orders")
    Given the orders

    @source("file://people.csv", name="people")
    And the people

    @step("distinct", from="orders", name="once")
    When none comes twice

    @step("join", from="once", with="people", on="person", kind=left)
    And its person is known

    @step("aggregate", key=["name"], n="count()", total="sum(amount)") @requires(cpu=0.2)
    And they are summed

    @step("sort", by=["-total", "name"])
    And the largest come first

    @sink("file://out/out.jsonl", name="out")
    Then they are stored

    @dlq("file://out/bad.jsonl", name="bad")
`

// Slices whose rows do not fit in memory spill to the node's disk and produce the same output as a local run.
// Without a disk, they fail with a useful hint.
func TestSlicesWithLittleMemory(t *testing.T) {
	dir := t.TempDir()
	orders, people := []byte("person,amount\n"), []byte("person,name\n")
	for i := range 20000 {
		orders = fmt.Appendf(orders, "%d,%d.5\n", i*7%15000, i%9000)
		people = fmt.Appendf(people, "%d,person %d\n", i, i%12000)
	}
	for name, text := range map[string][]byte{"orders.csv": orders, "people.csv": people} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c, err := compile.Source(t.Context(), dir, "hungry.dsl", []byte(memoryHeavyDSL))
	if err != nil || c.Diags.HasErrors() {
		t.Fatalf("%v\n%s", err, c.Diags.Render())
	}
	p := c.Plans[0]
	want := runLocal(t, p, dir)
	n := &node{t: t, plan: p, dir: dir, run: "r1", epoch: 3, memory: 64 << 10, scratch: t.TempDir()}
	checkDone(t, p, n.start(t.Context())(), want)
	files, err := os.ReadDir(n.scratch)
	if err != nil || len(files) != len(p.Slices) {
		t.Errorf("got %d scratch files, want %d, one per slice; error %v", len(files), len(p.Slices), err)
	}
	for _, f := range files {
		if fi, err := f.Info(); err != nil || fi.Size() != 0 {
			t.Errorf("slice %s left %d bytes in its scratch file, error %v", f.Name(), fi.Size(), err)
		}
	}

	n.scratch = ""
	var hints []string
	for _, r := range n.start(t.Context())() {
		if r.fail != nil {
			hints = append(hints, r.fail.Hint)
		}
	}
	if !slices.Contains(hints, "raise memory in @requires, or put the smaller stream in with=") {
		t.Errorf("without a disk: hints = %q, want a hint to raise memory", hints)
	}
}

// addRegion adds the blocks of another plan to p as a separate region, under new names. Only the dead-letter output
// is shared.
func addRegion(p, extra *plan.Plan) {
	name := func(s string) string {
		if s == "bad" {
			return s
		}
		return s + "2"
	}
	for _, b := range extra.Blocks {
		if b.Name = name(b.Name); b.Name != "bad" {
			if b.Kind == plan.KindSink {
				b.URI = strings.Replace(b.URI, "/out/", "/out2/", 1)
				b.URI = strings.Replace(b.URI, "${ext}", "${ext}2", 1)
			}
			p.Blocks = slices.Insert(p.Blocks, len(p.Blocks)-1, b)
		}
	}
	for _, e := range extra.Edges {
		e.From, e.To, e.ID = name(e.From), name(e.To), len(p.Edges)
		p.Edges = append(p.Edges, e)
	}
	r := plan.Region{ID: len(p.Regions)}
	for _, s := range extra.Slices {
		s.Name, s.Region, s.Blocks = name(s.Name), r.ID, slices.Clone(s.Blocks)
		for i, b := range s.Blocks {
			s.Blocks[i] = name(b)
		}
		p.Slices, r.Slices = append(p.Slices, s), append(r.Slices, s.Name)
	}
	p.Regions = append(p.Regions, r)
}

// When a row fails the run, the error identifies the row and the field but does not quote their contents, because
// the error leaves the slice unencrypted.
func TestFailingRowIsNotQuoted(t *testing.T) {
	const canary = "ZQX" // a valid city code
	row := func(city, delay, seats string) string {
		return `{"id":1,"city":"` + city + `","delay":` + delay + `,"at":"2001/01/01 00:00","kind":"bus","late":true,"seats":` + seats + `}`
	}
	type failing struct{ name, format, block, expr, record, want string }
	run := func(t *testing.T, tc failing, deadLetters bool) {
		p := enginetest.Pipeline(false, tc.format)
		for i := range p.Blocks {
			b := &p.Blocks[i]
			if b.Name == tc.block || !deadLetters && b.OnError == "dlq" {
				b.OnError, b.DLQ = "fail", ""
			}
			if b.Name == tc.block && tc.expr != "" {
				b.Step.Exprs[0].Expr = tc.expr
			}
		}
		p.Edges = slices.DeleteFunc(p.Edges, func(e plan.Edge) bool { return e.Port == "rejected" && (e.From == tc.block || !deadLetters) })
		if !deadLetters { // without dead letters nothing is encrypted, and there is no key
			p.Blocks = slices.DeleteFunc(p.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindDLQ })
			p.Slices[0].Blocks = slices.DeleteFunc(p.Slices[0].Blocks, func(name string) bool { return name == "bad" })
		}
		text := tc.record + "\n"
		if tc.format == "csv" {
			text = "id,city,delay,at,kind,late,seats\n" + text
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "trips."+tc.format), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		n := &node{t: t, plan: p, dir: dir, run: "r1", epoch: 1}
		f := n.start(t.Context())()["all"].fail
		if f == nil || f.Block != tc.block || !strings.Contains(f.Message, tc.want) {
			t.Fatalf("got failure %+v, want %q", f, tc.want)
		}
		if all := fmt.Sprintf("%+v", f); strings.Contains(strings.ToUpper(all), canary) {
			t.Errorf("the failure quotes the row: %s", all)
		}
	}
	for _, tc := range []failing{
		{"a json field", "jsonl", "trips", "", row("AAA", `"`+canary+`"`, "1"), "decode delay"},
		{"a csv field", "csv", "trips", "", "1,AAA," + canary + ",2001/01/01 00:00,bus,true,3", "decode delay"},
		{"json syntax", "jsonl", "trips", "", `{"id":1,"city":"AAA"` + canary, "expected , or }"},
		{"a csv record", "csv", "trips", "", "1," + canary, "2 fields"},
		{"a contract", "jsonl", "trips", "", row(strings.ToLower(canary), "1", "1"), "contract pattern city"},
		{"a division", "jsonl", "scored", "", row(canary, "100", "0"), "division by zero"},
		{"a conversion", "jsonl", "scored", "int(city)", row(canary, "100", "1"), "step"},
	} {
		t.Run(tc.name, func(t *testing.T) { run(t, tc, true) })
		t.Run(tc.name+", no dead letters", func(t *testing.T) { run(t, tc, false) })
	}
}

// A restarted agent receives the messages that the previous agent did not acknowledge, and the slice keeps running
// until they are acknowledged.
func TestAgentRestart(t *testing.T) {
	p := enginetest.Pipeline(false, "jsonl")
	dir := withData(t, 100)
	var mu sync.Mutex
	var seen []uint64
	n := &node{t: t, plan: p, dir: dir, run: "r1", epoch: 1}
	n.onMessage = func(_ string, c *slicechan.Conn, u slicechan.Up) bool {
		if u.Done == nil {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		seen = append(seen, u.Seq)
		if len(seen) < 3 { // two agents die before they have persisted Done
			if err := c.Send(slicechan.Down{Hello: &slicechan.Hello{Agent: "next"}}); err != nil {
				t.Error(err)
			}
			return false
		}
		return true
	}
	r := n.start(t.Context())()["all"]
	if r.err != nil || len(seen) != 3 || seen[0] != seen[1] || seen[1] != seen[2] {
		t.Errorf("got error %v and Done sequence numbers %v, want the same number three times", r.err, seen)
	}
}

// A panic in a Go step is reported with the line in the user's code and the position of the row. The panic value may
// contain row data, so it appears only in the slice's log.
func TestStepPanicReportsLocation(t *testing.T) {
	const canary = "ZQX"
	for name, tc := range map[string]struct {
		panics func(city string)
		want   string
	}{
		"a string":       {func(city string) { panic("no city " + city) }, " of source trips"},
		"an index":       {func(string) { _ = []int{}[int(time.Now().Unix())] }, ": runtime error: index out of range [N] with length N"},
		"an error value": {func(city string) { panic(fmt.Errorf("%q", city)) }, " of source trips"},
	} {
		t.Run(name, func(t *testing.T) {
			p := enginetest.Pipeline(true, "jsonl")
			n := &node{t: t, plan: p, dir: withData(t, 5000), run: "r1", epoch: 1}
			n.program.Steps = enginetest.WithRowHook("scored", func(*operator.Setup, *vector.Batch, int) error {
				tc.panics(canary)
				return nil
			})
			p.Blocks[2].Step.Func, p.Blocks[2].Step.GoPkg = "Scored", "github.com/runink/runink/pipeline/runtime_test"
			got := n.start(t.Context())()
			f := got["score"].fail
			if f == nil || f.Block != "scored" || f.Hint == "" {
				t.Fatalf("unexpected failure %+v", f)
			}
			for _, want := range []string{"trips.dsl:3:5: step scored: panic at ", "slice_test.go:", " on row 1 of its input, which is at offset ", tc.want} {
				if !strings.Contains(f.Message, want) {
					t.Errorf("%s\ndoes not contain %q", f.Message, want)
				}
			}
			if strings.Contains(fmt.Sprint(f), canary) {
				t.Errorf("the failure quotes the row: %+v", f)
			}
			if got["sum"].done != nil {
				t.Error("slice sum reported Done even though its peer failed")
			}
		})
	}
}

func TestStopEndsTheSlice(t *testing.T) {
	p := enginetest.Pipeline(false, "jsonl")
	n := &node{t: t, plan: p, dir: withData(t, 5000), run: "r1", epoch: 1}
	entered := make(chan struct{})
	var once sync.Once
	n.program.Steps = enginetest.WithRowHook("open", func(s *operator.Setup, _ *vector.Batch, _ int) error {
		once.Do(func() { close(entered) })
		<-s.Ctx.Done()
		return nil
	})
	ready := make(chan *slicechan.Conn, 1)
	n.onSpec = func(c *slicechan.Conn) { ready <- c }
	wait := n.start(t.Context())
	conn := <-ready
	<-entered
	if err := conn.Send(slicechan.Down{Stop: &slicechan.Stop{Reason: "drained"}}); err != nil {
		t.Fatal(err)
	}
	r := wait()["all"]
	if errs.KindOf(r.err) != errs.Unavailable || r.fail == nil || !strings.Contains(r.fail.Message, "drained") || r.done != nil {
		t.Errorf(`got error %v and failure %+v, want Unavailable with the reason "drained"`, r.err, r.fail)
	}
}

// One slice is killed mid-run and the others fail with it. The next epoch produces the complete result.
func TestRegionRestartsWithHigherEpoch(t *testing.T) {
	p := enginetest.Pipeline(true, "jsonl")
	dir := withData(t, 30000)
	want := runLocal(t, p, dir)
	for _, transport := range transports {
		ca := newTestCA(t)
		n := &node{t: t, plan: p, dir: dir, run: "r1", epoch: 1, remote: transport.remote, ca: ca}
		var once sync.Once
		n.program.Steps = enginetest.WithRowHook("scored", func(_ *operator.Setup, in *vector.Batch, _ int) error {
			var err error
			if in.From.Seq >= 3 {
				once.Do(func() { err = errs.E(errs.Internal, "test", "killed") })
			}
			return err
		})
		got := n.start(t.Context())()
		if got["score"].err == nil || got["sum"].err == nil {
			t.Fatalf("want both slices to fail, got errors: score %v, sum %v", got["score"].err, got["sum"].err)
		}
		n.epoch, n.program.Steps = 2, nil
		checkDone(t, p, n.start(t.Context())(), want)
	}
}

func TestCancelledSliceReturns(t *testing.T) {
	p := enginetest.Pipeline(true, "jsonl")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	n := &node{t: t, plan: p, dir: withData(t, 2000), run: "r1", epoch: 1}
	n.program.Steps = enginetest.WithRowHook("open", func(*operator.Setup, *vector.Batch, int) error { cancel(); return nil })
	for name, r := range n.start(ctx)() {
		if r.done != nil && name == "sum" {
			t.Errorf("slice %s reported Done after cancellation", name)
		}
	}
}
