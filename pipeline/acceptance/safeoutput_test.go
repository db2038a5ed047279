package acceptance

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestFilesWithPersonalDataArePrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	dir := moduleWith(t, map[string]string{"contracts/c.go": personContracts, "people.csv": "id,email,name,age\n1,ann@example.org,Ann,30\n"})
	write(t, dir, "all.csv", "an earlier, readable file\n")
	got := run(t, dir, `@source("file://people.csv") @contract("contracts.Person")

@sink("file://all.csv", from=people)

@sink("file://by/{id}.csv", name=by, from=people)

@sink("table://people", name=stored, from=people)

@step("select", name=keys, from=people, fields=[id])

@sink("file://ids.csv")

@dlq("file://bad.jsonl")
`)
	if got.err != nil {
		t.Fatal(got.err)
	}
	for pattern, want := range map[string]fs.FileMode{"all.csv": 0o600, "by/1.csv": 0o600, ".runink/tables/people/*.parquet": 0o600, "ids.csv": 0o644} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(found) != 1 {
			t.Fatalf("%s: found %q, %v", pattern, found, err)
		}
		if info, err := os.Stat(found[0]); err != nil {
			t.Error(err)
		} else if info.Mode() != want {
			t.Errorf("%s has mode %v, want %v", pattern, info.Mode(), want)
		}
	}
}

func TestSinkForSpreadsheets(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.jsonl", `{"k":"a","=2+2":"=1+1","n":-5}`+"\n"+`{"k":"a","=2+2":"@x,y","n":1}`)
	got := run(t, dir, `@source("file://in.jsonl", name=src)

@sink("file://exact.csv")

@sink("file://safe.csv", from=src, spreadsheet=true)

@sink("file://by/{k}.csv", name=by, from=src, spreadsheet=true)

@dlq("file://bad.jsonl")
`)
	if got.err != nil {
		t.Fatal(got.err)
	}
	escaped := []string{"k,'=2+2,n", "a,'=1+1,-5", `a,"'@x,y",1`}
	for file, want := range map[string][]string{"exact.csv": {"k,=2+2,n", "a,=1+1,-5", `a,"@x,y",1`}, "safe.csv": escaped, "by/a.csv": escaped} {
		if got := lines(t, dir, file); !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", file, got, want)
		}
	}
	run(t, dir, "@source(\"file://in.jsonl\")\n\n@sink(\"file://out.jsonl\", spreadsheet=true)\n").wantError(t, "applies only to CSV")
}

func TestParameterStaysInItsDirectory(t *testing.T) {
	for _, uri := range []string{"file://out/sub/${p}.csv", "file://out/${p}/{k}.csv"} {
		dir := t.TempDir()
		write(t, dir, "in.csv", "k\na\n")
		dsl := `@param("p", default="../../esc")
Feature: F

@source("file://in.csv")

@sink("` + uri + `", name=out)

@dlq("file://bad.jsonl")
`
		run(t, dir, dsl).wantError(t, "parameter p leads to a parent directory")
	}
}

func TestDeadLettersStayWithTheFilesOfTheirDay(t *testing.T) {
	dir := t.TempDir()
	const dsl = "@source(\"file://in.csv\")\n\n@sink(\"file://out/{day}.csv\", name=out)\n\n@dlq(\"file://rejected.jsonl\")\n"
	for _, step := range []struct {
		day     string
		letters int
	}{{"2026-03-01", 1}, {"2026-03-01", 1}, {"2026-03-02", 2}} {
		write(t, dir, "in.csv", strings.ReplaceAll("day,n\nDAY,1\nDAY,2,extra\nDAY,3\n", "DAY", step.day))
		if got := run(t, dir, dsl); got.err != nil {
			t.Fatal(got.err)
		}
		if got := lines(t, dir, "rejected.jsonl"); len(got) != step.letters {
			t.Errorf("after %s, the dead letters are %q, want %d", step.day, got, step.letters)
		}
	}
}
