package tasks_test

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// writeData writes the inputs of the test pipelines. Half of the orders belong to one customer, some have none, and
// a few are invalid. The notes have line breaks inside quotes, and text that looks like a record.
func writeData(t *testing.T) string {
	t.Helper()
	dir, r := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	files := map[string][]byte{"customers.csv": []byte("customer,name,region\n"), "notes.csv": []byte("id,note\n")}
	for i := range 3000 {
		files["customers.csv"] = fmt.Appendf(files["customers.csv"], "%d,name-%d,%d\n", i%2900, i, r.IntN(7))
		files["notes.csv"] = fmt.Appendf(files["notes.csv"], "%d,\"first line\n%d,second \"\"line\"\"\n\n%s\"\n", i, -i, strings.Repeat("x", r.IntN(9)))
	}
	for i := range 12_000 {
		name, customer := fmt.Sprintf("orders/part-%d.csv", i/3000), fmt.Sprint(r.IntN(3500)*r.IntN(2))
		if i%3000 == 0 {
			files[name] = []byte("id,customer,amount,day\n")
		}
		if i%97 == 0 {
			customer = ""
		}
		files[name] = fmt.Appendf(files[name], "%d,%s,%d,d%d\n", i-i%1000/999, customer, r.IntN(200), r.IntN(30))
	}
	for name, data := range files {
		writeFile(t, dir, name, string(data))
	}
	for _, dsl := range []string{
		`@source("file://orders/*.csv", name="orders", on_error=fail) @sink("file://days/{day}.parquet", name="out", on_error=fail)`,
		`@source("file://orders/*.csv", name="orders", on_error=fail) @sink("file://orders.parquet", name="out", on_error=fail)`,
	} {
		if _, err := local.Run(t.Context(), compileIn(t, dir, strings.ReplaceAll(dsl, " @", "\n\n@")), dir, nil, stock.Program(), local.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func writeFile(t *testing.T, dir, name, data string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(data), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// lines returns a header followed by n records.
func lines(header string, n int, record func(i int) string) string {
	var b strings.Builder
	b.WriteString(header + "\n")
	for i := range n {
		b.WriteString(record(i) + "\n")
	}
	return b.String()
}

// checkAsTasks compares a run on c with the undivided run, and returns the latter. Both get the same memory.
func checkAsTasks(t *testing.T, dir, dsl string, c *taskstest.Cluster, memory int64) result {
	t.Helper()
	p := compileIn(t, dir, dsl)
	want := run(t, p, dir, stock.Program(), nil, memory)
	run(t, p, dir, stock.Program(), c, memory).checkEquals(t, want)
	if c.Unsplittable != "" {
		t.Errorf("the pipeline did not run as tasks: %s", c.Unsplittable)
	}
	return want
}

func compileIn(t *testing.T, dir, dsl string) *plan.Plan {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "test.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	return r.Plans[0]
}

// pipeline returns the source of a pipeline with the given blocks, a sink and a dlq.
func pipeline(blocks ...string) string {
	return strings.Join(append(blocks, `@sink("file://out/rows.csv", name="out")`, `@dlq("file://out/rejected.jsonl")`), "\n\n")
}

const (
	orders    = `@source("file://orders/*.csv", name="orders")`
	days      = `@source("file://days/*.parquet", name="orders")`
	customers = `@source("file://customers.csv")`
)

// result is what a user can see of a run.
type result struct {
	files map[string]string
	*local.Result
	notes []string
	err   error
	// rejectedUntilFailure may depend on the size of chunks, so checkEquals ignores it.
	rejectedUntilFailure string
}

var lineNumberRE = regexp.MustCompile(`("offset":\d+),"line":\d+|line \d+ \((byte \d+)\)`)

// withoutLines removes the line numbers from dead letters and errors. A task that reads a range of a file does not know them.
func withoutLines(text string) string { return lineNumberRE.ReplaceAllString(text, "$1$2") }

// run runs a plan, as tasks if c is not nil.
func run(t *testing.T, p *plan.Plan, dir string, program engine.Program, c *taskstest.Cluster, memory int64) (r result) {
	t.Helper()
	out := filepath.Join(dir, "out")
	if err := os.RemoveAll(out); err != nil {
		t.Fatal(err)
	}
	opt := local.Options{Models: ratings{}, Workers: 2, Memory: cmp.Or(memory, 64<<20), TempDir: t.TempDir(), Note: func(block, text string) { r.notes = append(r.notes, block+": "+text) }}
	if c != nil {
		opt.RunSlice = c.RunSlice
	}
	r.Result, r.err = local.Run(context.WithoutCancel(t.Context()), p, dir, nil, program, opt)
	for i := 0; r.Result != nil && i < len(r.Quality); i++ {
		q := &r.Quality[i]
		if q.FirstRows = withoutLines(q.FirstRows); q.Metric == plan.MetricDuplicate { // Each task searches only its own rows.
			q.FirstRows = ""
		}
	}
	r.files = map[string]string{}
	err := filepath.WalkDir(out, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if strings.HasPrefix(d.Name(), ".runink-files-") { // The list of a sink's files has their times.
			return nil
		}
		data, err := os.ReadFile(path)
		switch d.Name() {
		case "rejected.failed.jsonl":
			r.rejectedUntilFailure = withoutLines(string(data))
		case "rejected.jsonl":
			r.files[d.Name()] = strings.Join(slices.Sorted(strings.Lines(withoutLines(string(data)))), "")
		default:
			r.files[d.Name()] = string(data)
		}
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return r
}

func (r result) checkEquals(t *testing.T, want result) {
	t.Helper()
	if withoutLines(fmt.Sprint(r.err)) != withoutLines(fmt.Sprint(want.err)) {
		t.Fatalf("error = %v, want %v", r.err, want.err)
	}
	if !slices.Equal(slices.Sorted(maps.Keys(r.files)), slices.Sorted(maps.Keys(want.files))) {
		t.Errorf("got %d output files, want %d", len(r.files), len(want.files))
	}
	for name, text := range want.files {
		got, wanted := strings.Split(r.files[name], "\n"), strings.Split(text, "\n")
		for i := range max(len(got), len(wanted)) {
			if i >= len(got) || i >= len(wanted) || got[i] != wanted[i] {
				t.Errorf("%s has %d lines, want %d; from line %d: %q, want %q", name, len(got), len(wanted), i+1, got[i:min(i+1, len(got))], wanted[i:min(i+1, len(wanted))])
				break
			}
		}
	}
	if want.err != nil {
		return
	}
	for name, w := range want.Counts {
		got := r.Counts[name]
		got.Bytes, w.Bytes = 0, 0 // the decoded size of a columnar source depends on its batches
		if !reflect.DeepEqual(got, w) {
			t.Errorf("counts of %s = %+v, want %+v", name, got, w)
		}
	}
	if !reflect.DeepEqual(r.Quality, want.Quality) || !slices.Equal(r.notes, want.notes) {
		t.Errorf("quality = %+v and notes = %q, want %+v and %q", r.Quality, r.notes, want.Quality, want.notes)
	}
}

// pipelines holds the test pipelines. Each must have a stage whose name or choice contains uses.
var pipelines = []struct{ name, uses, dsl string }{
	{"copy", "read orders", pipeline(orders)},
	{"quoted line breaks", "read notes", pipeline(`@source("file://notes.csv", on_error=fail)`, `@step("derive", n="len(note)")`)},
	{"few groups", "finish", pipeline(orders, `@step("aggregate", key=[day], n="count()", a="first(id)", z="last(id)", m="median(amount)", s="stddev(amount)")`)},
	{"many groups", "merge the groups", pipeline(days, `@step("aggregate", key=[customer, amount], ids="list(id)", n="count_distinct(day)")`, `@step("derive", x="100 % amount")`)},
	{"distinct", "merge the groups", pipeline(orders, `@step("distinct", key=[customer, day])`)},
	{"sort with ties", "partition the rows", pipeline(days, `@step("sort", by=["-customer", day])`)},
	{"sort and limit", "finish", pipeline(orders, `@step("sort", by=["-amount"])`, `@step("limit", n=70)`)},
	{"top and window", "partition the rows", pipeline(orders, `@step("top", n=40, by=[amount], key=[customer])`, `@step("window", key=[day], by=[amount], before="lag(id)")`)},
	{"pivot", "finish", pipeline(orders, `@step("pivot", key=[customer], column=day, values=[d1, d2], value="sum(amount)")`)},
	{"broadcast join", "broadcasts", pipeline(customers, `@step("filter", where="customer < 40", name="few")`, days, `@step("join", from="orders", with="few", on="customer=customer")`)},
	{"skewed join", "looks up", pipeline(customers, days, `@step("join", from="orders", with="customers", on="customer=customer")`, `@step("derive", x="100 % amount")`)},
	{"one key on the right", "looks up", pipeline(orders, customers, `@step("join", from="customers", with="orders", on="customer=customer", kind=left, where="amount > region")`)},
	{"two joins", "looks up", pipeline(customers, `@source("file://orders.parquet", name="all")`, orders,
		`@step("join", from="orders", with="customers", on="customer=customer", kind=anti)`, `@step("join", name="again", with="all", on="amount=id", kind=semi)`)},
	{"join with its own aggregate", "looks up", pipeline(days, `@step("aggregate", name="totals", key=[id], total="sum(amount)")`,
		`@step("join", from="orders", with="totals", on="id=id")`)},
	{"full join", "unmatched rows", pipeline(customers, orders, `@step("join", from="orders", with="customers", on="customer=customer", kind=full)`)},
	{"right join with a condition", "unmatched rows", pipeline(days, customers,
		`@step("join", from="customers", with="orders", on="customer=customer", kind=right, where="100 % amount > region")`,
		`@step("aggregate", key=[day, region], ids="list(id)")`)},
	{"two full joins of a union", "unmatched rows", pipeline(customers, `@source("file://orders.parquet", name="all")`,
		`@source("file://orders/part-0.csv", name="a")`, `@source("file://orders/part-1.csv", name="b")`, `@step("union", from=[a, b])`,
		`@step("join", from="union", with="customers", on="customer=customer", kind=full)`, `@step("join", name="again", with="all", on="amount=id", kind=full)`)},
	{"union", "merge the groups", pipeline(orders, `@source("file://orders.parquet", name="more")`, `@step("union", from=[more, orders])`,
		`@step("aggregate", key=[id], days="list(day)")`)},
	{"quality rules", "count the keys", pipeline(customers,
		orders+` @quality("duplicateValues", column=id, severity=warn) @quality("reference", with="customers", on="customer=customer", severity=warn)`+
			` @quality("nullValues", column=customer, severity=warn)`, `@step("select", from="orders", fields=[id])`)},
	{"the first error", "read orders", pipeline(orders, `@step("derive", x="100 % (id < 4000 ? 1 : amount)", on_error=fail)`)},
	{"too many rejected rows", "read notes", pipeline(`@source("file://notes.csv", types=["note=int64"])`)},
}

func uses(r *slicechan.Tasks, text string) bool {
	return slices.ContainsFunc(r.Stages, func(s slicechan.Stage) bool { return strings.Contains(s.Name+" "+s.Choice, text) })
}

// The rows, their order, the dead letters, the counts, the notes and the error are those of the undivided slice,
// whatever the number of workers, their memory and their failures.
func TestSameAsOneSlice(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for seed, tt := range pipelines {
		t.Run(tt.name, func(t *testing.T) {
			p := compileIn(t, dir, tt.dsl)
			want := run(t, p, dir, stock.Program(), nil, 0)
			if want.err == nil && strings.Count(want.files["rows.csv"], "\n") < 20 {
				t.Fatalf("the pipeline produces too few rows: %q", want.files["rows.csv"])
			}
			for _, variant := range []struct {
				workers     int
				memory      int64
				failureRate float64
			}{{0, 0, 0}, {3, 256 << 10, 0}, {4, 0, 0.02}} {
				c := &taskstest.Cluster{Workers: variant.workers, TaskBytes: 16 << 10, FailureRate: variant.failureRate, Seed: uint64(seed)}
				run(t, p, dir, stock.Program(), c, variant.memory).checkEquals(t, want)
				if c.Unsplittable != "" || !uses(c.Report, tt.uses) {
					t.Fatalf("no stage has %q: %s %+v", tt.uses, c.Unsplittable, c.Report)
				}
			}
		})
	}
}

// Tasks write the files of a partitioned sink. An undivided run sorts the rows if there are more than 1,000 files.
func TestPartitionedSink(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for column, atLeast := range map[string]int{"day": 30, "customer": 2000} {
		p := compileIn(t, dir, strings.Replace(pipeline(orders), "out/rows.csv", "out/{"+column+"}.csv", 1))
		want := run(t, p, dir, stock.Program(), nil, 0)
		if want.err != nil || len(want.files) < atLeast {
			t.Fatalf("by %s: got %d files, %v; want at least %d", column, len(want.files), want.err, atLeast)
		}
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 16 << 10, FailureRate: 0.02, Seed: 1}
		run(t, p, dir, stock.Program(), c, 0).checkEquals(t, want)
		if !uses(c.Report, "read orders") {
			t.Errorf("by %s: the pipeline did not run as tasks: %s", column, c.Unsplittable)
		}
	}
}

func TestUnsplittable(t *testing.T) {
	dir := writeData(t)
	for reason, dsl := range map[string]string{
		"step sample selects rows by their position": pipeline(orders, `@step("sample", fraction=0.1)`),
		"step later interleaves two branches": pipeline(orders, `@step("filter", name="some", where="amount < 150")`+small, `@step("filter", name="low", where="amount < 9")`+small,
			`@step("filter", name="high", from="some", where="amount > 140")`+small, `@step("union", name="later", from=[low, high])`+small),
		"step both interleaves two branches": pipeline(orders, `@step("filter", name="low", where="amount < 9")`,
			`@step("filter", name="high", from="orders", where="amount > 190")`, `@step("union", name="both", from=[low, high])`),
	} {
		c := &taskstest.Cluster{Workers: 1, Tasks: 4}
		p := compileIn(t, dir, dsl)
		p.OrdersBranches, p.SamplesByFile = false, false // as in stored plans
		if r := run(t, p, dir, stock.Program(), c, 0); r.err != nil || !strings.Contains(c.Unsplittable, reason) {
			t.Errorf("Unsplittable = %q, %v; want %q", c.Unsplittable, r.err, reason)
		}
	}
}

func TestSamples(t *testing.T) {
	dir := writeData(t)
	const language = "Feature: Samples\n\n"
	for name, dsl := range map[string]string{
		"of text files":     pipeline(orders, `@step("sample", fraction=0.1, seed=3)`),
		"of Parquet files":  pipeline(days, `@step("filter", where="amount > 50")`, `@step("sample", n=300)`, `@step("derive", x="100 % (amount % 9)")`),
		"of quoted lines":   pipeline(`@source("file://notes.csv", on_error=fail)`, `@step("sample", n=40)`),
		"in further slices": pipeline(days, `@step("sample", name="half", fraction=0.5)`+small, `@step("sample", n=90, seed=1)`+large),
	} {
		t.Run(name, func(t *testing.T) {
			c := &taskstest.Cluster{Workers: 2, TaskBytes: 16 << 10, FailureRate: 0.02}
			if want := checkAsTasks(t, dir, language+dsl, c, 0); strings.Count(want.files["rows.csv"], "\n") < 40 || uses(c.Report, "one task") {
				t.Errorf("got too few rows, or only one task: %v %+v", want.err, c.Report)
			}
		})
	}
	if compileIn(t, dir, language+pipeline(orders, `@step("sort", by=[amount])`, `@step("sample", n=9)`)).SamplesByFile {
		t.Error("a sample of sorted rows is divided")
	}
}
