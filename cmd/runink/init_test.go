package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// The command that init prints can be pasted into a shell, whatever the file's name.
func TestInitQuotesFileNames(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	for _, name := range []string{"sales.csv", "Umsätze März (1).csv", "it's.csv", `a\b "c".csv`, "data[1].csv", "a*b.csv", "$HOME;x.csv"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, name)
			if err := os.WriteFile(file, []byte("k,v\n1,2\n2,3\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			printed := mustCLI(t, "", "init", file)
			_, command, _ := strings.Cut(printed, "run it with `runink ")
			out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s\n' "+strings.TrimSuffix(command, "`\n")).Output()
			if err != nil {
				t.Fatalf("the shell cannot parse %s: %v", command, err)
			}
			mustCLI(t, "", strings.Split(strings.TrimSpace(string(out)), "\n")...)
			rows, err := filepath.Glob(filepath.Join(dir, "out", "[^r]*.jsonl"))
			if err != nil || len(rows) != 1 {
				t.Fatalf("output files = %v, %v; want exactly one", rows, err)
			}
			if got, err := os.ReadFile(rows[0]); err != nil || !bytes.Equal(got, []byte("{\"k\":1,\"v\":2}\n{\"k\":2,\"v\":3}\n")) {
				t.Errorf("output = %q, %v; want both input rows", got, err)
			}
		})
	}
	for _, name := range []string{"a{b}.csv", "a${b}.csv", "a\nb.csv"} {
		file := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, []byte("k\n1\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := cli(t, "", "init", file); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "cannot reference the file") {
			t.Errorf("init %q: error = %v, want Invalid because of the file name", name, err)
		}
	}
}

// The pipeline for several files is created in their common parent directory.
func TestInitWithSeveralFiles(t *testing.T) {
	for pattern, want := range map[string]string{"data/*/*.csv": "data/all.dsl", "data/*/sales-*.csv": "data/sales.dsl", "data/1/*.csv": "data/1/all.dsl"} {
		t.Run(want, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, dir := range []string{"data/1", "data/2"} {
				if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "sales-a.csv"), []byte("k\n1\n"), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			mustCLI(t, "", "init", pattern)
			mustCLI(t, "", "run", "--local", want)
			rows, err := filepath.Glob(filepath.Join(filepath.Dir(want), "out", "[^r]*.jsonl"))
			if err != nil || len(rows) != 1 {
				t.Fatalf("output files = %v, %v; want exactly one", rows, err)
			}
			if got, err := os.ReadFile(rows[0]); err != nil || !bytes.HasPrefix(got, []byte("{\"k\":1}\n")) {
				t.Errorf("output = %q, %v; want it to start with the input row", got, err)
			}
		})
	}
}

// The pipeline for a directory reads the columns that are encoded in subdirectory names, and does not read its own
// output.
func TestInitWithDirectory(t *testing.T) {
	for source, files := range map[string][2]string{"data/": {"data.dsl", "out/data.jsonl"}, "data/**": {"data/_all.dsl", "data/_out/all.jsonl"}} {
		t.Run(files[0], func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := errors.Join(os.MkdirAll("data/day=7", 0o755), os.WriteFile("data/day=7/a.csv", []byte("k\n1\n"), 0o600)); err != nil {
				t.Fatal(err)
			}
			mustCLI(t, "", "init", source)
			mustCLI(t, "", "run", "--local", files[0])
			mustCLI(t, "", "run", "--local", files[0])
			if got, err := os.ReadFile(files[1]); err != nil || string(got) != `{"k":1,"day":7}`+"\n" {
				t.Errorf("output = %q, %v; want one row with the columns k and day", got, err)
			}
		})
	}
}

func TestShellQuotePath(t *testing.T) {
	for name, want := range map[string]string{"sales.dsl": "sales.dsl", "-x.dsl": "./-x.dsl", "a b": "'a b'", "it's": `'it'\''s'`, "": "''"} {
		if got := shellQuotePath(name); got != want {
			t.Errorf("%q is quoted as %s, want %s", name, got, want)
		}
	}
}

// Reading a file with its inferred contract keeps the country code NA, even though NA also marks a missing number in
// another column.
func TestInferredContractKeepsStrings(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		return file
	}
	file := write("sales.csv", "country,amount,tax\nNA,1,x\nDE,NA,2\nFR,3,4\n")
	contract := mustCLI(t, "", "contract", "infer", "--odcs", file)
	if strings.Contains(contract, "null=[") || !strings.Contains(contract, "Rows that use NA for a missing number are rejected") {
		t.Errorf("inferred contract:\n%s\nwant a remark about NA and no null= option", contract)
	}
	write("contracts/sales.odcs.yaml", contract)
	mustCLI(t, "", "run", "--local", write("sales.dsl", `Feature: F

  Scenario: S

    @source("file://sales.csv", name="sales") @contract("contracts/sales.odcs.yaml")
    Given sales

    @sink("file://out.jsonl")
    Then they are stored

    @dlq("file://bad.jsonl")
`))
	want := `{"country":"NA","amount":1,"tax":"x"}` + "\n" + `{"country":"FR","amount":3,"tax":"4"}` + "\n"
	if got, err := os.ReadFile(filepath.Join(dir, "out.jsonl")); err != nil || string(got) != want {
		t.Errorf("out.jsonl = %q, %v; want %q", got, err, want)
	}
}

func TestInferredContractReportsBytesThatLookLikeText(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.parquet")
	mustCLI(t, "", "sql", "--language", "0.5", "--out", file, `SELECT 'abc'::BLOB AS word, ['abc'::BLOB] AS words, unhex('ff') AS hash, 'abc' AS name`)
	const want = `The bytes in "word", "words" are read as text`
	if contract := mustCLI(t, "", "contract", "infer", file); !strings.Contains(contract, want) {
		t.Errorf("inferred contract:\n%s\nwant a remark with %s", contract, want)
	}
}
