package streamtest

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// dirRun is a run that follows the directory "in" and copies the numbers in its files.
type dirRun struct {
	*activeRun
	p   *plan.Plan
	o   local.Options
	log logLines
}

type logLines chan string

// Write implements io.Writer.
func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

const copyPipelineDSL = `@source("file://in/", follow=true, on_error=fail)

@step("select", fields=[n])

@sink("file://out.csv", on_error=fail)`

func newDirRun(s pipelineDir) *dirRun {
	f := &dirRun{activeRun: &activeRun{pipelineDir: s}, p: s.plan(withFastCheckpoints(copyPipelineDSL)), log: make(logLines, 100)}
	f.o.Log = slog.New(slog.NewTextHandler(f.log, nil))
	return f
}

// followDir returns a run that has read the number 1 from a.csv.
func followDir(t *testing.T) *dirRun {
	t.Parallel()
	s := newPipelineDir(t)
	s.put("in/a.csv", "n\n1\n")
	f := newDirRun(s)
	f.run().await("in", 1)
	return f
}

func (f *dirRun) run() *activeRun {
	f.activeRun = f.start(f.p, f.o)
	return f.activeRun
}

func (f *dirRun) path(name string) string { return filepath.Join(f.dir, "in", name) }

// appendOpen appends text to a file, and returns the file without closing it.
func (f *dirRun) appendOpen(name, text string) *os.File {
	file, err := os.OpenFile(f.path(name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	f.must(err)
	_, err = file.WriteString(text)
	f.must(err)
	return file
}

func (f *dirRun) awaitWarning(text string) {
	f.Helper()
	for line := ""; !strings.Contains(line, text); {
		select {
		case line = <-f.log:
		case <-f.done:
			f.Fatalf("the run ended without a warning that contains %q: %v", text, f.err)
		case <-time.After(waitTimeout):
			f.Fatalf("timed out waiting for a warning that contains %q", text)
		}
	}
}

// wantNumbers waits until the run has read one row per number, stops the run, and checks that the output contains
// exactly those numbers.
func (f *dirRun) wantNumbers(numbers ...string) {
	f.Helper()
	f.await("in", len(numbers))
	f.end()
	f.wantLines("out.csv", append(numbers, "n")...)
}

func TestFileWithTheSameRowsIsReadOnce(t *testing.T) {
	for name, change := range map[string]func(*dirRun){
		"renamed":  func(f *dirRun) { f.must(os.Rename(f.path("a.csv"), f.path("b.csv"))) },
		"linked":   func(f *dirRun) { f.must(os.Link(f.path("a.csv"), f.path("b.csv"))) },
		"touched":  func(f *dirRun) { f.must(os.Chtimes(f.path("a.csv"), origin, origin)) },
		"replaced": func(f *dirRun) { f.put("in/a.csv", "n\n1\n") },
	} {
		t.Run(name, func(t *testing.T) {
			f := followDir(t)
			change(f)
			f.put("in/z.csv", "n\n2\n")
			f.wantNumbers("1", "2")
		})
	}
}

func TestNewFileWithAnOldNameOrOldRows(t *testing.T) {
	f := followDir(t)
	f.end()
	f.must(os.Rename(f.path("a.csv"), f.path("a.1.csv")))
	f.put("in/a.csv", "n\n2\n")
	f.run().await("in", 2)
	f.must(os.Remove(f.path("a.csv")))
	f.put("in/b.csv", "n\n2\n")
	f.await("in", 3)
	f.put("in/a.csv", "n\n3\n")
	f.wantNumbers("1", "2", "2", "3")
}

func TestFileIsRewrittenWithTheSameSize(t *testing.T) {
	f := followDir(t)
	f.must(os.WriteFile(f.path("a.csv"), []byte("n\n2\n"), 0o644))
	f.wantFailure("a.csv: follow source: rows that were already read from the file have changed")
	f.must(os.Rename(f.path("a.csv"), f.path("b.csv")))
	f.run()
	f.wantNumbers("1", "2")
}

func TestFileGrows(t *testing.T) {
	f := followDir(t)
	f.put("in/b.csv", "")
	f.put("in/c.csv", "n\n2\n")
	f.await("in", 2)
	f.must(f.appendOpen("b.csv", "n\n3").Close())
	f.await("in", 3)
	f.must(f.appendOpen("b.csv", "\n4").Close())
	f.wantNumbers("1", "2", "3", "4")
	f.must(f.appendOpen("b.csv", "5\n").Close())
	f.run().wantFailure("have changed")
}

func TestFileThatIsOpenForWritingWaits(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	f := followDir(t)
	writer := f.appendOpen("b.csv", "n\n2\n3")
	f.put("in/c.csv", "n\n4\n")
	f.awaitWarning("still being written")
	f.await("in", 2)
	f.wantLines("out.csv", "n", "1", "4")
	_, err := writer.WriteString("0\n")
	f.must(errors.Join(err, writer.Close()))
	f.wantNumbers("1", "2", "30", "4")
}

// failOnTruncatedFile makes the run fail on a truncated b.csv.gz, after a checkpoint in the middle of that file. It returns the
// complete file and all the numbers.
func (f *dirRun) failOnTruncatedFile() (content string, numbers []string) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	fmt.Fprintln(z, "n,filler")
	for n := range 6000 { // A run must take a checkpoint after 4 MiB, and commit it before it has read another 4 MiB.
		numbers = append(numbers, strconv.Itoa(n+2))
		fmt.Fprintf(z, "%d,%s\n", n+2, strings.Repeat("x", 2000))
	}
	f.must(z.Close())
	f.put("in/b.csv.gz", packed.String()[:packed.Len()-100])
	f.wantFailure("b.csv.gz: read source: the compressed file ends unexpectedly")
	if strings.Count(f.err.Error(), "unexpected EOF") != 1 || f.last.Counts["in"].Out < 2 {
		f.Fatalf("after %d rows, error = %v; want at least 2 rows and \"unexpected EOF\" exactly once", f.last.Counts["in"].Out, f.err)
	}
	return packed.String(), append([]string{"1"}, numbers...)
}

func TestTruncatedFileIsCopiedAgain(t *testing.T) {
	f := followDir(t)
	content, numbers := f.failOnTruncatedFile()
	f.put("in/b.csv.gz", content)
	f.run()
	f.wantNumbers(numbers...)
}

// bucket lists a directory in the way that the S3 and SMB connectors do.
type bucket struct {
	local.Connectors
	files.FileSource
}

// Source implements local.Connectors.
func (b *bucket) Source(*plan.Block, string) (files.Source, error) { return b, nil }

// Poll implements streaming.Poller.
func (b *bucket) Poll(ctx context.Context, from connector.Position) (l connector.Listing, err error) {
	files, err := b.Splits(ctx)
	for _, f := range files {
		l.Splits = append(l.Splits, connector.Split{Name: f.Name, Size: f.Size})
	}
	l.Splits, l.Position = connector.Unread(l.Splits, from.At)
	return l, err
}

func TestTruncatedFileIsRemoved(t *testing.T) {
	for _, where := range []string{"folder", "bucket"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			s.put("in/a.csv", "n\n1\n")
			f := newDirRun(s)
			if where == "bucket" {
				f.p.Find("in").Connector, f.o.Connectors = &plan.ConnectorInfo{Name: "in"}, &bucket{FileSource: files.FileSource{Path: f.path("")}}
			}
			f.run()
			_, numbers := f.failOnTruncatedFile()
			numbers = numbers[:f.last.Counts["in"].Out]
			f.must(os.Remove(f.path("b.csv.gz")))
			f.put("in/c.csv", "n\n0\n")
			f.run()
			f.awaitWarning("partially read")
			f.wantNumbers(append(numbers, "0")...)
		})
	}
}

func TestStrayFilesAreSkipped(t *testing.T) {
	t.Parallel()
	s := newPipelineDir(t)
	s.put("in/README.txt", "Put the exports here.\n")
	if _, err := s.compile(withFastCheckpoints(copyPipelineDSL)); err == nil || !strings.Contains(err.Error(), "add a first file, or give the source a @contract and set format=") {
		t.Errorf("unexpected result for a directory without data files: %v", err)
	}
	s.put("in/a.csv", "n\n1\n")
	s.put("in/b.csv.part", "n\n2\n")
	f := newDirRun(s)
	f.run()
	f.awaitWarning("README.txt")
	f.put("in/notes.txt", "Ask Ann.\n")
	f.awaitWarning("notes.txt")
	f.wantNumbers("1")
	f.put("in/c.csv", "m\n3\n")
	f.run().wantFailure("c.csv: read the header")
}

func TestParquetFileIsRenamedAndRewritten(t *testing.T) {
	t.Parallel()
	s := newPipelineDir(t)
	write := func(name, number string) {
		s.put("rows.csv", "n\n"+number+"\n")
		p := s.plan(`@source("file://rows.csv", on_error=fail)` + "\n\n" + `@sink("file://in/` + name + `", on_error=fail)`)
		_, err := local.Run(t.Context(), p, s.dir, nil, stock.Program(), local.Options{})
		s.must(err)
	}
	write("a.parquet", "1")
	f := newDirRun(s)
	f.run().await("in", 1)
	f.must(os.Rename(f.path("a.parquet"), f.path("b.parquet")))
	write("c.parquet", "2")
	f.wantNumbers("1", "2")
	write("c.parquet", "3")
	f.run().wantFailure("have changed")
}

func TestRejectedRowsAreLoggedDuringTheRun(t *testing.T) {
	f := followDir(t)
	f.end()
	f.p = f.plan(withFastCheckpoints(strings.Replace(copyPipelineDSL, "fail", "skip", 1)))
	f.put("in/b.csv", "n\n\"2\n3\n")
	f.run()
	f.awaitWarning("block=in kind=decode rows=1")
	f.wantNumbers("1", "3")
}

func TestOpenLogDelaysNoOtherFile(t *testing.T) {
	for name, c := range map[string]struct{ file, text string }{
		"new log": {"b.log", "n\n2\n"}, "within a line": {"b.log", "n\n2"}, "grown file": {"a.csv", "2\n"},
	} {
		t.Run(name, func(t *testing.T) {
			f := followDir(t)
			f.end()
			writer := f.appendOpen(c.file, c.text)
			f.put("in/c.csv", "n\n3\n")
			f.o.Stream.TimeScale = 100 // With this scale, any delay would exceed the test's timeout.
			f.run().await("in", 2)
			f.wantNumbers("1", "3")
			f.must(writer.Close())
		})
	}
}

func TestOutputDirectoryIsRestored(t *testing.T) {
	for name, sink := range map[string]string{
		"rolled": `"file://out/n.csv", size=1`, "parquet": `"file://out/n.parquet"`, "partitioned": `"file://out/{k}/n.csv"`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			s.put("in/1.csv", "n,k\n1,a\n")
			p := s.plan(withFastCheckpoints(`@source("file://in/", follow=true, on_error=fail)` + "\n\n@sink(" + sink + ", name=out, on_error=fail)"))
			publish := func(n int) {
				r := s.start(p, local.Options{})
				r.await("in", n)
				r.end()
				s.put(fmt.Sprintf("in/%d.csv", n+1), fmt.Sprintf("n,k\n%d,a\n", n+1))
			}
			out, backup := filepath.Join(s.dir, "out"), filepath.Join(s.dir, "backup")
			publish(1)
			s.must(os.CopyFS(backup, os.DirFS(out)))
			publish(2)
			s.must(errors.Join(os.RemoveAll(out), os.Rename(backup, out)))
			s.start(p, local.Options{}).wantFailure("is at publication 1, but the run has already written 2")
			s.must(os.Remove(filepath.Join(out, ".runink-out")))
			publish(3)
		})
	}
}
