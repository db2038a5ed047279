package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// stagedTrials compares what random pipelines write to S3 under failures with what they write to local files.
type stagedTrials struct {
	*bucket
	runs   *connectortest.StagedRuns
	reader *duckdb.Session
	dir    string
}

// trial is a pipeline and its sink.
type trial struct {
	source, steps, key string
	keepsCopy          bool
	// fails is true if the run stages its rows and then breaks a quality rule.
	fails bool
}

func randomTrial(r *rand.Rand) trial {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	keys := []string{"rows", "day={day}/rows", "rows-{#}", "{day}/{#}", "{day}{#}"}
	keepsCopy := r.IntN(2) == 0
	if keepsCopy {
		keys = keys[:2]
	}
	return trial{
		keepsCopy: keepsCopy,
		source:    "small",
		steps: pick(
			`@step("filter", where="amount >= 0")`,
			`@step("filter", where="amount < 0")`,
			`@step("filter", where="id > 1900")`,
			`@step("sort", by=["-amount", day])`,
			`@step("distinct", key=[day, amount])`,
			`@step("aggregate", key=[day, amount], id="max(id)")`,
			`@step("window", key=[day], by=[id], before="lag(amount)")`,
		),
		key:   pick(keys...) + pick(".csv", ".csv.gz", ".jsonl", ".jsonl.zst", ".parquet", ".json"),
		fails: r.IntN(6) == 0,
	}
}

func (tr trial) dsl(uri, options string) string {
	source := `@source("file://` + tr.source + `.csv", name="rows", on_error=fail)`
	if tr.fails && options != "" {
		source += ` @quality("duplicateValues", column=day)`
	}
	return "Feature: Write\n\n" + source + "\n\n" + strings.Replace(tr.steps, `",`, `", on_error=fail,`, 1) +
		"\n\n@sink(\"" + uri + `", name="out", on_error=fail` + options + ")\n"
}

// Random pipelines write every kind of S3 sink, while calls fail and connectors, workers and the coordinator are
// killed. DuckDB must then read the rows of a local run, in their order, and nothing else may be left in the bucket.
// The copy that a stored plan keeps must have those rows too. RUNINK_FAULTS sets the number of failures.
func TestStagedRuns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s := newStagedTrials(t)
	seed, faults := testenv.Uint(t, "RUNINK_SEED", 1), int(testenv.Uint(t, "RUNINK_FAULTS", 100))
	trials := 0
	for ; s.injected() < faults && !t.Failed(); seed++ {
		s.check(t, randomTrial(rand.New(rand.NewPCG(seed, 0))), seed)
		trials++
	}
	t.Logf("%d runs up to seed %d, with %d failures: %v", trials, seed-1, s.injected(), s.runs.Injected)
}

// A file of several parts is encoded and uploaded by several tasks.
//
//test:covers pipeline/tasks pipeline/engine pipeline/format/parquet
func TestStagedRunsWithLargeFiles(t *testing.T) {
	s := newStagedTrials(t)
	writeRows(t, filepath.Join(s.dir, "large.csv"), 40_000, 1200)
	const all = `@step("filter", where="amount >= 0")`
	for seed, key := range []string{"rows.csv", "rows.parquet", "day={day}/rows.csv.gz", "{day}.parquet", "rows.parquet", "rows-{#}.jsonl"} {
		s.check(t, trial{source: "large", steps: all, key: key}, uint64(seed))
	}
	for seed, key := range []string{"rows.parquet", "day={day}/rows.csv.gz"} {
		s.check(t, trial{keepsCopy: true, source: "large", steps: all, key: key}, uint64(9+seed))
	}
}

func newStagedTrials(t *testing.T) *stagedTrials {
	t.Helper()
	isolateEnv(t)
	server := servers.StartS3(t)
	s := &stagedTrials{bucket: newBucket(t, server, "staged"), runs: connectortest.NewStagedRuns(t, server.Endpoint), dir: t.TempDir()}
	var err error
	if s.reader, err = duckdb.Start(t.Context(), "../..", t.TempDir(), 1); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.reader.Close() }) // the test's context has already stopped it
	connectortest.InstallConnector(t, "s3")
	t.Setenv("AWS_ACCESS_KEY_ID", server.Key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", server.Secret)
	writeRows(t, filepath.Join(s.dir, "small.csv"), 2000, 8)
	return s
}

// writeRows writes rows of which half have the same day.
func writeRows(t *testing.T, path string, rows, noteBytes int) {
	t.Helper()
	r, text := rand.New(rand.NewPCG(1, 2)), []byte("id,day,amount,note\n")
	noise := random(rows * noteBytes / 2)
	for i := range rows {
		text = fmt.Appendf(text, "%d,d%d,%d,n%x\n", i, r.IntN(6)*r.IntN(2), r.IntN(200), noise[i*noteBytes/2:][:noteBytes/2])
	}
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

func (s *stagedTrials) injected() (n int) {
	for kind, count := range s.runs.Injected {
		if kind != "restarts" {
			n += count
		}
	}
	return n
}

const oldNumber = "9000000000"

func (s *stagedTrials) check(t *testing.T, tr trial, seed uint64) {
	t.Helper()
	prefix := fmt.Sprintf("seed-%d/", seed)
	local, remote := filepath.Join(s.dir, prefix), s.server.File("s3://staged/"+prefix)
	if _, err := connectortest.Run(t, s.dir, tr.dsl("file://"+prefix+strings.Replace(tr.key, "{#}", oldNumber, 1), "")); err != nil {
		t.Fatalf("seed %d: %+v: %v", seed, tr, err)
	}
	if seed%5 == 0 || tr.source == "large" {
		s.checkStored(t, tr, local, seed)
	}
	// An earlier run has written the same files, and another run is writing the first of them.
	old := map[string]string{}
	for _, name := range filesIn(t, local) {
		old[prefix+name] = "old"
	}
	s.put(t, old)
	other := s.endpoint(prefix+tr.key, true)
	chunk := connector.Chunk{URI: strings.NewReplacer("{day}", "d0", "{#}", oldNumber).Replace(other.URI), Number: 1, Data: []byte("other")}
	if _, err := s.Stage(t.Context(), other, "other", []connector.Chunk{chunk}); err != nil {
		t.Fatal(err)
	}

	p := s.runs.Compile(s.dir, tr.dsl(other.URI, `, endpoint="`+s.runs.Endpoint+`"`), tr.keepsCopy)
	res, err := s.runs.Run(p, s.dir, seed)
	if (err != nil) != tr.fails || err != nil && !strings.Contains(err.Error(), "duplicateValues") {
		t.Fatalf("seed %d: %+v: the run ended with %v", seed, tr, err)
	}
	if n := s.uploads(t); n != 1 {
		t.Fatalf("seed %d: %+v: %d uploads are left, want only that of the other run", seed, tr, n)
	}
	if err := s.Abort(t.Context(), other, "other"); err != nil {
		t.Fatal(err)
	}
	if tr.fails {
		if got, err := s.read(t.Context(), prefix); len(old) > 0 && (err != nil || len(got) != len(old) || slices.ContainsFunc(filesIn(t, remote), func(name string) bool { return got[prefix+name] != "old" })) {
			t.Fatalf("seed %d: %+v: the failed run has changed the objects %q to %q, %v", seed, tr, old, got, err)
		}
	} else {
		s.compare(t, local, remote, res.Outputs[0].Rows, fmt.Sprintf("seed %d: %+v", seed, tr))
	}
	copied := filepath.Join(s.dir, "copy")
	if sink := p.Find("out"); sink.KeepsCopy() && !tr.fails {
		if err := taskstest.Unpack(t.Context(), sink, copied, bytes.NewReader(s.runs.Copy)); err != nil {
			t.Fatalf("seed %d: %+v: unpack the copy: %v", seed, tr, err)
		}
		s.compare(t, local, filepath.Join(copied, "staged", prefix), res.Outputs[0].Rows, fmt.Sprintf("seed %d: %+v, the copy", seed, tr))
	}
	for _, dir := range []string{local, remote, copied} {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// checkStored lets tasks write the files as an output that is not staged, and compares them with those in want.
func (s *stagedTrials) checkStored(t *testing.T, tr trial, want string, seed uint64) {
	t.Helper()
	p := connectortest.Compile(t, s.dir, tr.dsl("file://stored/"+strings.Replace(tr.key, "{#}", oldNumber, 1), ""), "").Plans[0]
	cluster := &taskstest.Cluster{Workers: 2, Tasks: 10, FailureRate: 0.01, Seed: seed}
	res, err := local.Run(t.Context(), p, s.dir, nil, stock.Program(), local.Options{TempDir: t.TempDir(), Workers: 2, Memory: 64 << 20, RunSlice: cluster.RunSlice})
	what, got := fmt.Sprintf("seed %d: %+v, not staged", seed, tr), filepath.Join(s.dir, "stored")
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	s.compare(t, want, got, res.Outputs[0].Rows, what)
	if err := os.RemoveAll(got); err != nil {
		t.Fatal(err)
	}
}

func (s *stagedTrials) uploads(t *testing.T) int {
	t.Helper()
	c, _, err := s.open(t.Context(), s.endpoint("", false))
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: aws.String(s.name)})
	if err != nil {
		t.Fatal(err)
	}
	return len(out.Uploads)
}

// filesIn returns the files below a directory, which need not exist, in the order of their names. It omits the list that
// a local sink keeps of its files.
func filesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !strings.HasPrefix(d.Name(), ".runink-files-") {
			names = append(names, name)
		}
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return names
}

var fileNumber = regexp.MustCompile(`\d{10}\.`)

// rowsIn returns the rows of the files below a directory, by their names without numbers.
func (s *stagedTrials) rowsIn(t *testing.T, dir, what string) (rows map[string][][]*string, total int64) {
	t.Helper()
	rows = map[string][][]*string{}
	for _, name := range filesIn(t, dir) {
		read := "read_json(%s, hive_partitioning=false)"
		if strings.Contains(name, ".csv") {
			read = "read_csv(%s, header=true, all_varchar=true, hive_partitioning=false)"
		} else if strings.HasSuffix(name, ".parquet") {
			read = "read_parquet(%s, hive_partitioning=false)"
		}
		// Each row is compared as a digest of its values, without their types, which DuckDB infers for each JSON file.
		res, err := s.reader.Query("SELECT md5(to_json(t)::varchar) FROM (SELECT columns(*)::varchar FROM " + fmt.Sprintf(read, duckdb.Quote(filepath.Join(dir, name))) + ") t")
		if err != nil {
			t.Fatalf("%s: read %s: %v", what, name, err)
		}
		name = fileNumber.ReplaceAllString(name, ".")
		rows[name], total = append(rows[name], res.Rows...), total+int64(len(res.Rows))
	}
	return rows, total
}

func (s *stagedTrials) compare(t *testing.T, local, remote string, reported int64, what string) {
	t.Helper()
	want, wantRows := s.rowsIn(t, local, what)
	got, gotRows := s.rowsIn(t, remote, what)
	if !reflect.DeepEqual(got, want) || reported != wantRows {
		t.Fatalf("%s: the run reports %d rows and wrote %d to %q, which differ from the %d in %q", what, reported, gotRows, filesIn(t, remote), wantRows, filesIn(t, local))
	}
}

// A commit that is repeated after a later run has replaced its files changes nothing. One whose upload has been
// aborted reports that.
func TestRepeatedAndLostCommits(t *testing.T) {
	isolateEnv(t)
	b := newBucket(t, startServer(t), "commits")
	e := b.endpoint(numberedKey, true)
	b.put(t, map[string]string{"out/notes.csv": "kept", "out/0000000007.csv.bak": "kept"})
	first, second, lost := b.stageNumbers(t, "first", 0, 1), b.stageNumbers(t, "second", 0, 1, 2), b.stageNumbers(t, "lost", 5)
	for _, commit := range []struct {
		id       string
		receipts []connector.Receipt
	}{{"first", first}, {"second", second}, {"first", first}} {
		if err := b.Commit(t.Context(), e, commit.id, commit.receipts); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Abort(t.Context(), e, "lost"); err != nil {
		t.Fatal(err)
	}
	wantPermanent(t, b.Commit(t.Context(), e, "lost", lost), "its upload has been aborted")
	want := map[string]string{
		"out/0000000000.csv": "second", "out/0000000001.csv": "second", "out/0000000002.csv": "second", "out/notes.csv": "kept", "out/0000000007.csv.bak": "kept",
	}
	if got, err := b.read(t.Context(), "out/"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("objects = %q, %v; want %q", got, err, want)
	}
}

// versitygw reports that it has completed an aborted upload, if an older object has the same key.
func TestLostUploadOfExistingObject(t *testing.T) {
	isolateEnv(t)
	b := newBucket(t, servers.StartS3(t), "lost")
	e := b.endpoint("out.csv", true)
	b.put(t, map[string]string{"out.csv": "old"})
	yesterday := time.Now().AddDate(0, 0, -1)
	if err := os.Chtimes(b.server.File(e.URI), yesterday, yesterday); err != nil {
		t.Fatal(err)
	}
	receipts, err := b.Stage(t.Context(), e, "lost", []connector.Chunk{{URI: e.URI, Number: 1, Data: []byte("new")}})
	if err != nil {
		t.Fatal(err)
	}
	receipts[0].URI, receipts[0].Number = e.URI, 1
	if err := b.Abort(t.Context(), e, "lost"); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(t.Context(), e, "lost", receipts); !errors.Is(err, errUploadGone) {
		t.Errorf("Commit = %v, want %v", err, errUploadGone)
	}
}
