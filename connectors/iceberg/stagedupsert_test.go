package iceberg

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// A staged upsert gives the rows of one that a single process publishes. Attempts are lost, and another writer changes
// the rows and the columns before and during the commit.
func TestRandomStagedUpserts(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for seed := range testenv.Uint(t, "RUNINK_ICEBERG_SEEDS", 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testRandomStagedUpserts(t, rand.New(rand.NewPCG(seed, 2))) })
	}
}

func testRandomStagedUpserts(t *testing.T, random *rand.Rand) {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	options := []string{
		"mode=upsert", "key=id", "operation=op", "evolve=true", "reset_missing=" + pick("true", "false"),
		pick("partition_by=name", "partition_by=bucket(2, id)", "compact=true"), "format_version=" + pick("2", "2", "3"),
	}
	randomChanges := func(column string) string {
		text := changes + " " + column + ":long"
		for range random.IntN(8) {
			operation := pick("insert", "update", "update", "update", "delete", pick("delete", "insert", "insert", "truncate"))
			text += fmt.Sprint("; ", operation, " ", pick("1", "2", "3", "4", "5", "6", "-"), " ", pick("x", "y", "-"), " ", random.IntN(1000))
		}
		return text
	}
	staged, published := newTable(t, options...), newTable(t, options...)
	for run := range 4 {
		id, column := fmt.Sprint("run", run), pick("a", "a", "a", "b")
		var chunks []string
		var receipts []connector.Receipt
		for range 1 + random.IntN(4) {
			text := randomChanges(column)
			if random.IntN(4) == 0 {
				staged.stage(id, randomChanges(column))
			}
			chunks, receipts = append(chunks, text), append(receipts, staged.stage(id, text))
		}
		interfere := func(text string) {
			staged.writer(options...).write(text)
			published.write(text)
		}
		if random.IntN(3) == 0 {
			interfere(randomChanges(pick("a", "a", "c")))
		}
		if random.IntN(3) == 0 {
			staged.beforeNextCommit(func() { interfere(randomChanges(column)) })
		}
		staged.check(errors.Join(staged.commitStaged(id, receipts...), staged.commitStaged(id, receipts...)))
		published.write(chunks...)
		staged.want(published.rowsOf(must(published.splits())))
		staged.wantNoOrphans()
		staged.set("write.merge.mode=" + pick("copy-on-write", "merge-on-read"))
	}
}

func TestUpsertAdoptsStagedFiles(t *testing.T) {
	for mode, want := range map[string]struct{ adopted, withDeletes int }{"merge-on-read": {2, 2}, "copy-on-write": {1, 0}} {
		f := newTable(t, "mode=upsert", "key=id", "compact=false")
		f.write(items + "; 1 a; 2 a")
		f.set("write.merge.mode=" + mode)
		old := must(f.splits())[0].Name
		receipts := []connector.Receipt{f.stage("run", items+"; 4 b"), f.stage("run", items+"; 3 b; 2 c; 3 c"), f.stage("run", items+"; 3 d; 4 d")}
		staged := must(filepath.Glob(f.parentDir() + "/t/data/*.parquet"))
		f.check(f.commitStaged("run", receipts...))
		f.want("1 a; 2 c; 3 d; 4 d")
		adopted := slices.DeleteFunc(must(f.splits()), func(s connector.Split) bool { return s.Name == old || !slices.Contains(staged, s.Name) })
		withDeletes := slices.DeleteFunc(must(f.splits()), func(s connector.Split) bool { return s.File.Deletes == "" })
		if len(adopted) != want.adopted || len(withDeletes) != want.withDeletes {
			t.Errorf("%s: %d files are adopted and %d have deletes, want %+v", mode, len(adopted), len(withDeletes), want)
		}
	}
}

func TestLaterChunkCorrectsAStagedRow(t *testing.T) {
	const columns, tooLarge = "op:string id:long n:long; ", "2147483648"
	f := newTable(t, "mode=upsert", "key=id", "operation=op")
	f.write("op:string id:int n:int")
	stage := func(id, rows string) connector.Receipt {
		return f.stage(id, columns+strings.ReplaceAll(rows, "X", tooLarge))
	}
	f.check(f.commitStaged("a", stage("a", "insert 1 X; insert X 1; insert 2 2"), stage("a", "update 1 1"), stage("a", "delete X -")))
	f.want("1 1; 2 2")
	f.wantNoOrphans()
	if err := f.commitStaged("b", stage("b", "insert 3 X")); err == nil || !strings.Contains(err.Error(), "does not fit") {
		t.Errorf("a row that nothing corrects gave the error %v", err)
	}
}
