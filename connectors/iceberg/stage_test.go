package iceberg

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// stage stages one chunk in a new process.
func (f *fixture) stage(id, text string) connector.Receipt {
	f.Helper()
	receipts, err := new(tables).Stage(f.Context(), f.sink, id, []connector.Chunk{{Data: encode(text).content.Bytes()}})
	f.check(err)
	return receipts[0]
}

func (f *fixture) commitStaged(id string, receipts ...connector.Receipt) error {
	return f.connector.Commit(f.Context(), f.sink, id, receipts)
}

func (f *fixture) wantNoOrphans() {
	f.Helper()
	f.wantNoOrphansAt(f.parentDir(), f.parentDir())
}

// wantNoOrphansAt checks that the directory which stores a location has only the files of the table, if there is one.
func (f *fixture) wantNoOrphansAt(dir, location string) {
	f.Helper()
	used := map[string]bool{}
	t, err := f.client.load(f.Context())
	if !errors.Is(err, errNoTable) {
		for _, s := range must(t, err).byID {
			f.check(t.addFiles(f.Context(), []*snapshot{s}, used))
		}
	}
	f.check(filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !used[location+strings.TrimPrefix(path, dir)] && (t == nil || stemOf(path) == "" && d.Name() != hintFile) {
			f.Fatalf("%s is left behind", path)
		}
		if path == dir && t == nil && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}

func (f *fixture) parentDir() string {
	return filepath.Dir(strings.TrimPrefix(f.sink.URI, "iceberg://"))
}

func TestStagedModes(t *testing.T) {
	for options, want := range map[string]bool{"": true, "mode=replace": true, "mode=upsert key=id": true, "added_columns=more": false} {
		f := newTable(t, strings.Fields(options)...)
		if facts := must(f.connector.Plan(f.sink)); (facts.Staging != nil) != want {
			t.Errorf("%q: Staging = %v", options, facts.Staging)
		}
	}
}

// Tasks are repeated and killed, commits fail before and after they apply, and another writer creates the table, adds
// or replaces columns and expires snapshots between staging and the commit.
func TestRandomStaging(t *testing.T) {
	for seed := range testenv.Uint(t, "RUNINK_ICEBERG_SEEDS", 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testRandomStaging(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func testRandomStaging(t *testing.T, random *rand.Rand) {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	table := newTable(t, "evolve=true")
	layout := []string{"evolve=true", pick("partition_by=name", "partition_by=bucket(2, id)", "compact=true"), pick("format_version=2", "format_version=3")}
	var want []string // id and name
	for run := range 5 {
		id, mode := fmt.Sprint("run", run), pick(modeAppend, modeAppend, modeReplace)
		f := table.writer(append(layout, "mode="+mode)...)
		column := pick("a", "b", "c")
		var receipts []connector.Receipt
		var rows []string
		for task := range 1 + random.IntN(3) {
			text := items + " " + column + ":string"
			for i := range random.IntN(4) {
				row := fmt.Sprintf("%d%d%d %s", run+1, task, i, pick("x", "y", "-"))
				text, rows = text+";"+row+" "+column, append(rows, row+" "+column)
			}
			if random.IntN(2) == 0 { // An attempt loses, and is killed while it writes a file.
				lost := f.stage(id, text).Detail
				f.check(os.WriteFile(lost+".unfinished.tmp", nil, 0o600))
			}
			receipts = append(receipts, f.stage(id, text))
		}
		if other := pick("", "", "d", column); other != "" {
			table.writer(layout...).write(fmt.Sprintf("%s:string name:string id:long; %[1]s other %d", other, run))
			want = append(want, fmt.Sprint(run, " other ", other))
			table.set("write.object-storage.enabled=" + pick("true", "false"))
		}
		if random.IntN(2) == 0 && table.replaceColumn(column) {
			for i := range want {
				want[i] = strings.TrimSuffix(want[i], column)
			}
		}
		table.wantNamedValues(want)
		if random.IntN(4) == 0 {
			f.check(f.connector.Abort(t.Context(), f.sink, id))
		} else {
			applies := random.IntN(2) == 0
			f.atNextCommit(func(commit func() error) error {
				if applies {
					f.check(commit())
				}
				return connector.Invalid("", "killed")
			})
			f.refused(f.commitStaged(id, receipts...), "killed")
			f.check(f.writer(append(layout, "mode="+mode)...).commitStaged(id, receipts...))
			f.check(f.commitStaged(id, receipts...))
			if mode == modeReplace {
				want = nil
			}
			want = append(want, rows...)
		}
		table.wantNamedValues(want)
		table.wantNoOrphans()
	}
}

// replaceColumn drops a column and adds one with the same name. It returns false if there is no such column.
func (f *fixture) replaceColumn(name string) bool {
	if t, err := f.client.load(f.Context()); errors.Is(err, errNoTable) || indexOfName(must(t, err).fields(), name) < 0 {
		return false
	}
	f.edit(func(t *table, m object) {
		next := schema{Type: "struct", ID: len(t.Schemas), Fields: slices.Clone(t.fields())}
		next.Fields[indexOfName(next.Fields, name)].ID = t.LastColumnID + 1
		m["schemas"], m["current-schema-id"], m["last-column-id"] = append(t.Schemas, next), next.ID, t.LastColumnID+1
	})
	return true
}

// wantNamedValues compares the id, the name and the one other value of each row. That value must be its column's name.
func (f *fixture) wantNamedValues(want []string) {
	f.Helper()
	var got []string
	if t, err := f.client.load(f.Context()); !errors.Is(err, errNoTable) {
		for row := range strings.SplitSeq(f.rowsOf(must(f.splits())), "; ") {
			cells := map[string]string{}
			for i, cell := range strings.Fields(row) {
				if name := t.fields()[i].Name; name == "id" || name == "name" {
					cells[name] = cell
				} else if cell == name {
					cells["other"] += cell
				} else if cell != "-" {
					f.Fatalf("column %s has the value %s", name, cell)
				}
			}
			if row != "" {
				got = append(got, cells["id"]+" "+cells["name"]+" "+cells["other"])
			}
		}
	}
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		f.Fatalf("got the rows %q, want %q", got, want)
	}
}

func TestCommitKeepsStagedFiles(t *testing.T) {
	f := newTable(t, "evolve=true")
	for run, columns := range []string{"id:long", "id:long more:long"} {
		var receipts []connector.Receipt
		for i := range compactCount {
			receipts = append(receipts, f.stage(fmt.Sprint(run), fmt.Sprint(columns, ";", strings.Repeat(fmt.Sprint(" ", i), run+1))))
		}
		staged := must(filepath.Glob(f.parentDir() + "/t/data/*.parquet"))
		f.check(f.commitStaged(fmt.Sprint(run), receipts...))
		unchanged := slices.DeleteFunc(must(f.splits()), func(s connector.Split) bool { return !slices.Contains(staged, s.Name) })
		if files := len(must(f.splits())); len(unchanged) != compactCount || files != compactCount+run {
			t.Errorf("run %d: %d of %d files are staged ones; only the earlier run's must be merged", run, len(unchanged), files)
		}
	}
	rows := f.rowsOf(must(f.splits()))
	f.expireHistory()
	f.check(f.commitStaged("1", connector.Receipt{Detail: "/deleted"}))
	f.want(rows)
}

func TestStagingFailures(t *testing.T) {
	f := newTable(t)
	f.check(f.commitStaged("nothing"))
	f.stage("first", items+"; 1 a")
	f.check(f.connector.Abort(t.Context(), f.sink, "first"))
	f.wantNoOrphans()
	f.check(f.commitStaged("empty", f.stage("empty", "id:int")))
	f.want("")
	for data, want := range map[string]string{
		encode("id:long; 2147483648").content.String(): "does not fit", encode(items).content.String(): "has no column name", "id\n1\n": "read the sink's rows",
	} {
		_, err := f.connector.Stage(t.Context(), f.sink, "bad", []connector.Chunk{{Data: []byte(data)}})
		f.refused(err, want)
	}
	receipt := f.stage("lost", "id:int; 1")
	f.check(os.Remove(receipt.Detail))
	f.refused(f.commitStaged("lost", receipt), "staged files are missing")
	f.write("id:int; 2")
	f.check(f.writer("mode=replace").commitStaged("no rows"))
	f.want("")
}

func TestLostStagedFiles(t *testing.T) {
	for name, pattern := range map[string]string{"the table is recreated": "t", "a data file is removed": "t/data/*.parquet"} {
		t.Run(name, func(t *testing.T) {
			f := newTable(t)
			receipt := f.stage("run", items+"; 1 a")
			for _, path := range must(filepath.Glob(filepath.Join(f.parentDir(), pattern))) {
				f.check(os.RemoveAll(path))
			}
			f.writer().write(items + "; 2 b")
			if err := f.commitStaged("run", receipt); !connector.IsLost(err) {
				t.Errorf("got the error %v, want one for lost files", err)
			}
			f.want("2 b")
		})
	}
}

func TestKilledPublicationLeavesNoFiles(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id")
	f.write(items + "; 1 a; 2 a")
	p := f.publication(items + "; 1 b")
	f.atNextCommit(func(func() error) error { return connector.Invalid("", "killed") })
	f.refused(f.publish(p), "killed")
	f.check(f.writer("mode=upsert", "key=id").publish(p))
	f.want("1 b; 2 a")
	f.wantNoOrphans()
}

// testStaging needs a missing table.
func testStaging(f *fixture) {
	f.stage("aborted", items+"; 9 z")
	f.check(f.connector.Abort(f.Context(), f.sink, "aborted"))
	f.stage("run", items+"; 1 a")
	receipts := []connector.Receipt{f.stage("run", items+"; 1 a"), f.stage("run", items+"; 2 b")}
	for range 2 {
		f.check(f.commitStaged("run", receipts...))
		f.want("1 a; 2 b")
	}
	if files := must(f.client.store.List(f.Context(), f.load().directory("data"), "")); len(files) != 2 {
		f.Errorf("the data directory has %v, want two files", files)
	}
}

// Random pipelines write to tables in S3, while calls fail and connectors, workers and the coordinator are killed.
// pyiceberg must then read each committed row once, and no other file may be left. RUNINK_FAULTS sets the number of failures.
//
//test:covers pipeline/tasks pipeline/connect internal/lake
func TestStagedRunsIntoTables(t *testing.T) {
	judge, server, dir := startJudge(t), servers.StartS3(t), t.TempDir()
	server.Bucket(t, "lake")
	connectortest.InstallConnector(t, "iceberg")
	t.Setenv("AWS_ACCESS_KEY_ID", server.Key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", server.Secret)
	const rows, slots, upsertBySlot = 600, 250, modeUpsert + ", key=[slot]"
	text := "id,day,slot\n"
	for id := range rows {
		text += fmt.Sprintf("%d,d%d,%d\n", id, id%3, id%slots)
	}
	must(0, os.WriteFile(dir+"/rows.csv", []byte(text), 0o600))
	runs, want := connectortest.NewStagedRuns(t, server.Endpoint), map[uint64][]string{}
	injected := func() (n uint64) {
		for count := range maps.Values(runs.Injected) {
			n += uint64(count)
		}
		return n - uint64(runs.Injected["restarts"])
	}
	seed := testenv.Uint(t, "RUNINK_SEED", 1)
	for ; injected() < testenv.Uint(t, "RUNINK_FAULTS", 40); seed++ {
		random, n := rand.New(rand.NewPCG(seed, 3)), seed/3 // Three runs share a table.
		location, limit, fails := fmt.Sprint("s3://lake/t", n), rows*random.IntN(4)/3, random.IntN(5) == 0
		mode, quality := []string{modeAppend, modeReplace, upsertBySlot}[random.IntN(3)], ""
		if fails {
			quality = `@quality("duplicateValues", column=day)`
		}
		dsl := fmt.Sprintf(`Feature: Write

@source("file://rows.csv", on_error=fail) %s

@step("filter", where="id < %d", on_error=fail)

@sink("iceberg://%s", endpoint=%q, region="us-east-1", mode=%s, %scompact=false, on_error=fail)
`, quality, limit, location, runs.Endpoint, mode, []string{"", "partition_by=[day], ", `partition_by=["truncate(1000, id)"], `}[n%3])
		p := runs.Compile(dir, dsl, random.IntN(2) == 0)
		if _, err := runs.Run(p, dir, seed); (err != nil) != fails || fails && !strings.Contains(err.Error(), "duplicateValues") {
			t.Fatalf("seed %d: the run ended with %v", seed, err)
		}
		if !fails && slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.KeepsCopy() }) {
			if copied := must(openParquet(sectionOf(runs.Copy))).NumRows(); copied != int64(limit) {
				t.Fatalf("seed %d: the copy has %d rows, want %d", seed, copied, limit)
			}
		}
		if !fails && mode == modeReplace {
			want[n] = nil
		}
		for id := 0; id < limit && !fails; id++ {
			if mode == upsertBySlot {
				want[n] = slices.DeleteFunc(want[n], func(old string) bool { return must(strconv.Atoi(old))%slots == id%slots })
			}
			want[n] = append(want[n], fmt.Sprint(id))
		}
		f := (&fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + location}}).writer("endpoint="+server.Endpoint, "region=us-east-1")
		var got []string
		if last, err := f.client.load(t.Context()); !errors.Is(err, errNoTable) {
			got = judge("ids_in_s3", must(last, err).file, server.Endpoint, server.Key, server.Secret)
		}
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want[n]))) {
			t.Fatalf("seed %d: the table has %d rows, which differ from the %d expected", seed, len(got), len(want[n]))
		}
		f.wantNoOrphansAt(server.File(location), location)
	}
	t.Logf("runs up to seed %d, with %d failures: %v", seed-1, injected(), runs.Injected)
}
