package streamsql

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/released"
)

// capture runs the corpus with the binaries of a release, and writes that release's archive.
func capture(t *testing.T, commit, binDir string) {
	archive := t.TempDir()
	writeInputs(t, filepath.Join(archive, released.SQLInputs))
	for name, text := range readCorpus(t) {
		t.Run(name, func(t *testing.T) {
			w := newWorkspace(t, archive, name)
			must(t, os.MkdirAll(w.stored, 0o700))
			w.store(dslFile, []byte(text))
			w.capture(binDir)
		})
	}
	if !t.Failed() {
		must(t, released.Pack(t.Context(), "../testdata/"+commit+"-sql.tar.zst", archive, released.SQLInputs, released.SQLPipelines))
	}
}

func writeInputs(t *testing.T, dir string) {
	must(t, os.Mkdir(dir, 0o700))
	db, err := duckdb.Start(t.Context(), "../../..", dir, 1)
	must(t, err)
	_, err = db.Query("SET autoinstall_known_extensions = false; SET autoload_known_extensions = false;\n" + string(readFile(t, "testdata/rows.sql")))
	must(t, errors.Join(err, db.Close()))
}

func (w *workspace) capture(binDir string) {
	cmd := exec.CommandContext(w.t.Context(), filepath.Join(binDir, "runink"), "plan", "--offline", "-o", "json", w.copyPipeline())
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		w.t.Fatalf("%v\n%s", err, &stderr)
	}
	var plans []json.RawMessage
	must(w.t, json.Unmarshal(out, &plans))
	compact, err := json.Marshal(plans[0])
	must(w.t, err)
	w.store(planFile, compact)

	run := releasedEngine(binDir)
	w.runFirstHalf(run, compact)
	for _, dir := range []string{stateDir, outDir} {
		must(w.t, os.CopyFS(filepath.Join(w.stored, checkpointDir, dir), os.DirFS(filepath.Join(w.dir, dir))))
	}
	w.runSecondHalf(run, compact)
	w.store(resultsFile, []byte(strings.Join(w.results(), "\n")))
}

func (w *workspace) store(name string, data []byte) {
	must(w.t, os.WriteFile(filepath.Join(w.stored, name), data, 0o600))
}
