package acceptance

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// manyDays is more than the number of files that a sink writes without sorting.
const manyDays = 1100

// limitOpenFiles lowers the process's limit of open files until the test ends.
func limitOpenFiles(t *testing.T, n uint64) {
	t.Helper()
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	set := func(limit unix.Rlimit) {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			t.Fatal(err)
		}
	}
	set(unix.Rlimit{Cur: n, Max: old.Max})
	t.Cleanup(func() { set(old) })
}

// rowsOfManyDays returns CSV text, and its rows as JSON in the order of their days. Each round has one row for each
// day, and is preceded by the given number of long rows for the first two days.
func rowsOfManyDays(rounds, longRows int) (text string, byDay []string) {
	var b strings.Builder
	b.WriteString("n,note,day\n")
	days, n := make([][]string, manyDays), 0
	add := func(day int, note string) {
		n++
		fmt.Fprintf(&b, "%d,%s,d%04d\n", n, note, day)
		days[day] = append(days[day], fmt.Sprintf(`{"n":%d,"note":"%s","day":"d%04d"}`, n, note, day))
	}
	for range rounds {
		for i := range longRows {
			add(i%2, strings.Repeat("x", 10_000))
		}
		for i := range manyDays {
			add(i*7%manyDays, "short")
		}
	}
	return b.String(), slices.Concat(days...)
}

func wantSameRows(t *testing.T, got outcome, want []string) {
	t.Helper()
	if got.err != nil || !slices.Equal(got.rows, want) {
		t.Errorf("got %d rows, %v; want %d rows in their original order within each file", len(got.rows), got.err, len(want))
	}
}

// Neither a sink nor a source needs a descriptor for each file.
//
//test:covers pipeline/engine/files
func TestManyPartitions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	limitOpenFiles(t, 200)
	for _, tt := range []struct {
		ext      string
		longRows int // with 900, files are partly written before the sink starts to sort, and the sort spills
	}{
		{"csv", 900}, {"parquet", 900}, {"json.gz", 900}, {"jsonl.zst", 0}, {"avro", 0}, {"arrow", 0}, {"xlsx", 0},
	} {
		t.Run(tt.ext, func(t *testing.T) {
			dir := t.TempDir()
			text, want := rowsOfManyDays(3, tt.longRows)
			if got := partitionedCopy(t, dir, text, "in/day={day}/part."+tt.ext, ", hive_partitioning=true"); got.err != nil {
				t.Fatal(got.err)
			}
			wantSameRows(t, run(t, dir, readPipeline("in/", ", hive_partitioning=true")), want)
		})
	}
}

// A cluster gets the files of a source as one archive, and stores the files of a sink as one archive.
func TestManyPartitionsInArchives(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	limitOpenFiles(t, 200)
	const uri = "file://copy/day={day}/part.csv"
	dir, downloads := t.TempDir(), t.TempDir()
	text, want := rowsOfManyDays(2, 0)
	if got := partitionedCopy(t, dir, text, "in/day={day}/part.parquet", ", hive_partitioning=true"); got.err != nil {
		t.Fatal(got.err)
	}
	create := func() *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), "archive"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() }) // Unpack closes its archive
		return f
	}
	input, output := create(), create()
	paths, err := files.MatchFiles(filepath.Join(dir, "in"))
	if err == nil {
		err = files.WriteArchive(input, paths, func(path string) string { return files.PartitionName(dir, path) })
	}
	if err != nil {
		t.Fatal(err)
	}
	p := planOf(t, dir, strings.Replace(readPipeline("in/", ", hive_partitioning=true"), `"file://out.jsonl"`, `"`+uri+`", name="parts"`, 1))
	_, err = runPlan(t, dir, p, local.Options{RunSlice: func(ctx context.Context, job engine.Job) (_ *engine.Outcome, err error) {
		size, _ := input.Seek(0, io.SeekEnd)
		if job.Inputs["in"], err = files.InputSource(input, size); err != nil {
			return nil, err
		}
		job.Outputs["parts"] = output
		r, err := engine.New(job)
		if err != nil {
			return nil, err
		}
		return r.Run(ctx)
	}})
	if err == nil {
		err = files.Unpack(t.Context(), output, downloads, uri, files.ModeShared)
	}
	if err != nil {
		t.Fatal(err)
	}
	wantSameRows(t, run(t, downloads, readPipeline("copy/", "")), want)
}

// A run that fails leaves the old files, and no temporary files or new directories.
func TestManyPartitionsOfFailedRun(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	text, _ := rowsOfManyDays(1, 0)
	for name, tt := range map[string]struct{ lastRow, args, want string }{
		"a rejected row":            {"0,short,\n", ", on_error=fail", "file name"},
		"a directory is in the way": {"0,short,last\n", "", "is a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "in/d0000/a/part.csv", "old\n")
			write(t, dir, "in/last/a/part.csv/other", "")
			if got := partitionedCopy(t, dir, text+tt.lastRow, "in/{day}/a/part.csv", tt.args); got.err == nil || !strings.Contains(got.err.Error(), tt.want) {
				t.Fatalf("error = %v, want it to contain %q", got.err, tt.want)
			}
			days, _ := filepath.Glob(filepath.Join(dir, "in/*"))
			parts, _ := filepath.Glob(filepath.Join(dir, "in/*/a/*"))
			if old := lines(t, dir, "in/d0000/a/part.csv"); len(days) != 2 || len(parts) != 2 || !slices.Equal(old, []string{"old"}) {
				t.Errorf("there are %d days and %d parts, and the old file has %q; want no change", len(days), len(parts), old)
			}
		})
	}
}
