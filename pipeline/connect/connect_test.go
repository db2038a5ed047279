package connect_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// dirConnector is a fake connector for folder:///PATH. As a source it reads the files in PATH, and as a sink it
// writes the file PATH.
type dirConnector struct{}

func path(e connector.Endpoint) string { return strings.TrimPrefix(e.URI, "folder://") }

func (dirConnector) Plan(e connector.Endpoint) (connector.Facts, error) {
	for k := range e.Options {
		if k != "fails" {
			return connector.Facts{}, &connector.Error{Err: fmt.Errorf("a folder has no %s", k), Hint: "remove it", Field: k, Permanent: true}
		}
	}
	return connector.Facts{Format: "csv", Hosts: []string{"folder:1"}, Options: e.Options, Once: true, Files: e.Options["fails"] != "names"}, nil
}

func (dirConnector) Splits(_ context.Context, e connector.Endpoint) ([]connector.Split, error) {
	all, err := os.ReadDir(path(e))
	var out []connector.Split
	for _, f := range all {
		out = append(out, connector.Split{Name: f.Name(), Size: -1})
	}
	return out, err
}

func (dirConnector) Read(_ context.Context, e connector.Endpoint, s connector.Split, w io.Writer) error {
	f, err := os.Open(filepath.Join(path(e), s.Name))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := io.Copy(w, f); err != nil {
		return err
	}
	if e.Options["fails"] == "crash" {
		os.Exit(3)
	}
	return nil
}

func (dirConnector) Publish(_ context.Context, e connector.Endpoint, p connector.Publication) error {
	if e.Options["fails"] == "once" {
		if err := os.Mkdir(path(e)+".tried", 0o755); err == nil {
			os.Exit(3)
		}
	} else if e.Options["fails"] != "" {
		return connector.Invalid("ask somebody else", "the folder is full, %s", e.Auth)
	}
	files, err := p.Files(e)
	for _, f := range files {
		e.URI = f.URI
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path(e)), 0o755), save(path(e), io.NewSectionReader(f, 0, f.Size)))
	}
	return err
}

func save(name string, content io.Reader) error {
	out, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, content)
	return errors.Join(err, out.Close())
}

func TestMain(m *testing.M) {
	switch filepath.Base(os.Args[0]) {
	case "runink-connect-folder":
		connector.Main(dirConnector{})
		return
	case "runink-connect-s3", "runink-connect-pid":
		connector.Main(pidConnector{})
		return
	case "runink-connect-whole":
		connector.Main(ranged{})
		return
	case "runink-connect-flaky":
		connector.Main(flaky{})
		return
	case "runink-connect-seekable":
		connector.Main(seekable{})
		return
	}
	os.Exit(m.Run())
}

// setUp puts the fake connectors on PATH and creates a directory with two input files of 10,000 rows each.
func setUp(t *testing.T) (dir string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	for _, name := range []string{"folder", "whole", "flaky", "seekable"} {
		if err := os.Symlink(self, filepath.Join(bin, "runink-connect-"+name)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	dir = t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o755); err != nil {
		t.Fatal(err)
	}
	for file := range 2 {
		var b strings.Builder
		b.WriteString("id,text\n")
		for i := range 10_000 {
			fmt.Fprintf(&b, "%d,\"row %d, as it is\"\n", file*10_000+i, i)
		}
		if err := os.WriteFile(filepath.Join(dir, "in", fmt.Sprintf("%d.csv", file)), []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func run(t *testing.T, dir, dsl string) (*local.Result, error) {
	t.Helper()
	prefetcher := &connect.Prefetcher{}
	defer func() {
		if err := prefetcher.Close(); err != nil {
			t.Error(err)
		}
	}()
	r, err := compile.Source(prefetcher.Attach(t.Context()), dir, "t.dsl", []byte(strings.ReplaceAll(dsl, "DIR", dir)))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	p := r.Plans[0]
	o := &connect.Connectors{Plan: p, Log: os.Stderr, Prefetcher: prefetcher}
	res, err := local.Run(t.Context(), p, dir, nil, stock.Program(), local.Options{Connectors: o, TempDir: t.TempDir()})
	if cerr := o.Close(); cerr != nil {
		t.Error(cerr)
	}
	return res, err
}

const pipeline = `@source("folder://DIR/in", name="rows"%s)

@step("%s", %s, name="some")

@sink("folder://DIR/out.csv", name="out"%s)

@sink("file://copy.csv", from="some")

@dlq("file://bad.jsonl")
`

func TestReadAndPublish(t *testing.T) {
	dir := setUp(t)
	res, err := run(t, dir, fmt.Sprintf(pipeline, "", "filter", `where="id >= 5000"`, ""))
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, "out.csv"))
	if err != nil {
		t.Fatal(err)
	}
	copied, err := os.ReadFile(filepath.Join(dir, "copy.csv"))
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != string(copied) || strings.Count(string(got), "\n") != 15_001 || !strings.HasPrefix(string(got), "id,text\n5000,\"row 5000, as it is\"\n") {
		t.Errorf("published %d bytes and wrote %d to the local file; the published data starts with %.60q", len(got), len(copied), got)
	}
	if res.Counts["rows"].In != 20_000 {
		t.Errorf("counts = %+v, want 20000 input rows", res.Counts)
	}
}

// When a step has received enough rows, the engine stops reading from the connector.
func TestReadPart(t *testing.T) {
	dir := setUp(t)
	if _, err := run(t, dir, fmt.Sprintf(pipeline, "", "limit", "n=3", "")); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || strings.Count(string(got), "\n") != 4 {
		t.Errorf("out.csv = %q, %v; want a header and 3 rows", got, err)
	}
}

// A connector writes one file per value of the columns in its URI, and produces the same files as a local sink.
func TestPartitions(t *testing.T) {
	dir := setUp(t)
	rows := "land,day,n\nPerú,2024-05-01,1\nA/B.,2024-05-01,2\n,2024-05-02,3\nPerú,,4\nPerú,2024-05-01,5\n"
	if err := os.WriteFile(filepath.Join(dir, "rows.csv"), []byte(rows), 0o644); err != nil {
		t.Fatal(err)
	}
	const partitioned = `@source("file://rows.csv")

@sink("folder://DIR/theirs/day={day}/%[1]s.csv", name="theirs"%[2]s)

@sink("file://ours/day={day}/%[1]s.csv", name="ours", from="rows")

@dlq("file://bad.jsonl")
`
	for name, want := range map[string][]string{
		"land={land}/all": {
			"day=2024-05-01/land=A%2FB%2E/all.csv", "day=2024-05-01/land=Perú/all.csv",
			"day=2024-05-02/land=__HIVE_DEFAULT_PARTITION__/all.csv", "day=__HIVE_DEFAULT_PARTITION__/land=Perú/all.csv",
		},
		"{land}": {"day=2024-05-01/A%2FB%2E.csv", "day=2024-05-01/Perú.csv", "day=__HIVE_DEFAULT_PARTITION__/Perú.csv"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, old := range []string{"ours", "theirs"} {
				if err := os.RemoveAll(filepath.Join(dir, old)); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := run(t, dir, fmt.Sprintf(partitioned, name, "")); err != nil {
				t.Fatal(err)
			}
			local, remote := readTree(t, filepath.Join(dir, "ours")), readTree(t, filepath.Join(dir, "theirs"))
			maps.DeleteFunc(local, func(name, _ string) bool { return strings.HasPrefix(name, ".runink-files-") })
			if got := slices.Sorted(maps.Keys(local)); !slices.Equal(got, want) || !maps.Equal(local, remote) {
				t.Errorf("local sink wrote %q\nconnector wrote %q", local, remote)
			}
		})
	}
	if _, err := run(t, dir, fmt.Sprintf(partitioned, "{land}", ", fails=names")); err == nil || !strings.Contains(err.Error(), "sinks cannot be partitioned by column") {
		t.Errorf("connector without partitioning support: got error %v, want a partitioning error", err)
	}
}

// readTree returns the contents of all files under dir, by relative path.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	if err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(name)
		files[strings.TrimPrefix(name, dir+"/")] = string(text)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

// If a sink connector crashes during an early publication, it is restarted.
func TestSinkCrash(t *testing.T) {
	dir := setUp(t)
	if _, err := run(t, dir, fmt.Sprintf(pipeline, "", "filter", `where="id >= 5000"`, ", fails=once")); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "out.csv.tried")); err != nil {
		t.Errorf("the connector did not crash: %v", err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || strings.Count(string(got), "\n") != 15_001 {
		t.Errorf("published %d bytes, error %v; want 15001 lines", len(got), err)
	}
}

// When a connector fails, no output file is written and the error describes the cause.
func TestFailures(t *testing.T) {
	for name, c := range map[string]struct{ source, sink, want string }{
		"publishing":  {"", ", fails=yes", "the folder is full"},
		"a crash":     {", fails=crash", "", "exit status 3"},
		"another key": {"", ", size=3", "a folder has no size"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := setUp(t)
			_, err := run(t, dir, fmt.Sprintf(pipeline, c.source, "filter", `where="id >= 0"`, c.sink))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got error %v, want %q", err, c.want)
			}
			if name == "publishing" && errs.HintOf(err) != "ask somebody else" {
				t.Errorf("unexpected hint %q", errs.HintOf(err))
			}
			for _, file := range []string{"out.csv", "copy.csv", "bad.jsonl"} {
				if _, err := os.Stat(filepath.Join(dir, file)); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("Stat(%s): error = %v, want ErrNotExist", file, err)
				}
			}
		})
	}
}

// A failed run terminates even if a connector still has a lot of data to send.
func TestFailureWhileReading(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := setUp(t)
	long := strings.Repeat("x", 200)
	for file := range 2 {
		var b strings.Builder
		b.WriteString("id,text\n")
		for i := range 200_000 {
			if i == 60_000 { // beyond the compiler's sample
				b.WriteString("no number,x\n")
			}
			fmt.Fprintf(&b, "%d,%s\n", i, long)
		}
		if err := os.WriteFile(filepath.Join(dir, "in", fmt.Sprintf("%d.csv", file)), []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	_, err := run(t, dir, `@source("folder://DIR/in", name="rows", on_error=fail)

@sink("file://copy.csv")

@dlq("file://bad.jsonl")
`)
	if err == nil || !strings.Contains(err.Error(), "no number") {
		t.Errorf("got error %v, want an error that quotes the invalid value", err)
	}
}

func TestUnknownScheme(t *testing.T) {
	if _, err := connect.Find("nobody"); !errors.Is(err, errs.NotFound) {
		t.Errorf("Find: error = %v, want NotFound", err)
	}
}

// The columns of an empty source cannot be inferred, and the error names the source.
func TestSampleEmptySource(t *testing.T) {
	setUp(t)
	empty := t.TempDir()
	if err := os.WriteFile(filepath.Join(empty, "a.csv"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := connect.FetchSample(t.Context(), connector.Endpoint{URI: "folder://" + empty}, connect.Sampling{Size: 100})
	if err == nil || !strings.Contains(err.Error(), "folder://"+empty+" is empty") || errs.HintOf(err) == "" {
		t.Errorf("got error %v, want an error with a hint that names the empty source", err)
	}
}

// The files of a source are combined by column name, even though only some of them are sampled. An empty first file
// is ignored.
func TestFilesAreUnionedByName(t *testing.T) {
	setUp(t)
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o755); err != nil {
		t.Fatal(err)
	}
	want := "id,fax,coupon\n"
	for i := range 40 {
		text, row := "id,fax\n1,a\n", "1,a,\n"
		switch i {
		case 0:
			text, row = "", ""
		case 39:
			text, row = "coupon,id\nSPRING,2.5\n", "2.5,,SPRING\n"
		}
		if err := os.WriteFile(filepath.Join(dir, "in", fmt.Sprintf("%02d.csv", i)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		want += row
	}
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	if _, err := run(t, dir, "@source(\"folder://DIR/in\", on_error=fail)\n\n@sink(\"file://out.csv\")\n"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); string(got) != want {
		t.Errorf("out.csv = %q, %v; want %q", got, err, want)
	}
	if leftovers, err := os.ReadDir(temp); len(leftovers) > 0 || err != nil {
		t.Errorf("sample files %v were not removed, error %v", leftovers, err)
	}
}

// Several files are concatenated into one sample, each starting on a new line, until the sample reaches its size.
func TestSampleSeveralFiles(t *testing.T) {
	setUp(t)
	dir := t.TempDir()
	for name, text := range map[string]string{"a": "{1}\n{2}", "b": "", "c": "{3}\n", "d": "(4}", "e": "{5}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for size, want := range map[int64]string{100: "{1}\n{2}\n{3}\n(4}{5}\n", 8: "{1}\n{2}\n{", 6: "{1}\n{2}"} {
		s, err := connect.FetchSample(t.Context(), connector.Endpoint{URI: "folder://" + dir}, connect.Sampling{Size: size, Concatenable: true})
		if err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(s.File)
		if err = errors.Join(err, s.Remove()); err != nil || string(got) != want || s.HasUnsampledFiles != (size < 100) {
			t.Errorf("size %d: got %q, More = %t, error %v; want %q", size, got, s.HasUnsampledFiles, err, want)
		}
	}
}
