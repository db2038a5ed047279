package delta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
)

var tablesDir = flag.String("tables", "", "an absolute `directory` with Delta Lake tables, for TestSampleTables")

// judgedRead is a case of testdata/judge.py.
type judgedRead struct{ Table, Version, Where, Output string }

func judge(t *testing.T, reads []judgedRead, result any, args ...string) {
	t.Helper()
	testenv.Needs(t, "deltalake")
	const python = "../../build/deltalake/bin/python"
	if _, err := os.Stat(python); err != nil {
		t.Skip("needs deltalake; `make test-delta` installs it with micromamba")
	}
	cmd := exec.CommandContext(t.Context(), python, append([]string{"testdata/judge.py"}, args...)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(must(json.Marshal(reads))), os.Stderr
	out, err := cmd.Output()
	check(t, err)
	check(t, json.Unmarshal(out, result))
}

func (r *judgedRead) run(t *testing.T) error {
	dir, options, query := t.TempDir(), "", ""
	if r.Version != "" {
		options = ", version=" + r.Version
	}
	if r.Where != "" {
		query = sqlStep("SELECT * FROM t WHERE " + r.Where)
	}
	r.Output = filepath.Join(dir, "out.parquet")
	_, err := connectortest.Run(t, dir, fmt.Sprintf("@source(%q, name=t%s)\n\n%s\n\n@sink(\"file://out.parquet\", on_error=fail)\n", "delta://"+r.Table, options+", on_error=fail", query))
	return err
}

func TestSameAsDeltalake(t *testing.T) {
	var reads []judgedRead
	judge(t, nil, &reads, "write", t.TempDir())
	connectortest.InstallConnector(t, "delta")
	for i := range reads {
		if err := reads[i].run(t); err != nil {
			t.Fatalf("%+v: %v", reads[i], err)
		}
	}
	var verdicts []string
	judge(t, reads, &verdicts, "compare")
	for i, r := range reads {
		if verdicts[i] != "equal" {
			t.Errorf("%s, %s: %s", filepath.Base(r.Table), cmp.Or(r.Where, r.Version), verdicts[i])
		}
	}
}

// Each table must be refused, or give the rows in the directory "expected" beside it, or else those of deltalake.
func TestSampleTables(t *testing.T) {
	if *tablesDir == "" {
		t.Skip("needs -tables")
	}
	connectortest.InstallConnector(t, "delta")
	var reads []judgedRead
	counts := map[string]int{}
	check(t, filepath.WalkDir(*tablesDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "_delta_log" {
			return err
		}
		r := judgedRead{Table: filepath.Dir(path)}
		if err := r.run(t); err != nil {
			counts["refused"]++
			message, _, _ := strings.Cut(err.Error(), "\n")
			t.Logf("%s: refused: %s", r.Table, message)
		} else {
			reads = append(reads, r)
		}
		return fs.SkipDir
	}))
	var verdicts []string
	judge(t, reads, &verdicts, "compare")
	for i, verdict := range verdicts {
		kind, _, _ := strings.Cut(verdict, ":")
		counts[kind]++
		if kind != "equal" {
			t.Logf("%s: %s", reads[i].Table, verdict)
		}
	}
	t.Log(counts)
	if counts["different"] > 0 || len(reads) == 0 {
		t.Fail()
	}
}
