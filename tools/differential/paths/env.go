package paths

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/duckdb"
)

// env runs one case at a time. It starts each server and builds each program when a case first needs it.
type env struct {
	t        *testing.T
	lifetime context.Context // outlasts the test's cleanup
	root     string          // of the repository
	dir      string          // emptied for each run
	db       *oracle
	columns  []column // see listedColumns
	built    map[string]bool
	peers    map[peer]*peerProcess

	postgres func() *postgresServer
	mysql    func() *mysqlServer
	kafka    func() *kafkaServer

	// For the description of a failure: the pipelines since the last reset, and the compiler's last warnings.
	pipelines []string
	warnings  string
	plan      *plan.Plan // of the last run in this process
}

func newEnv(t *testing.T) *env {
	e := &env{t: t, lifetime: context.WithoutCancel(t.Context()), dir: t.TempDir(), built: map[string]bool{}, peers: map[peer]*peerProcess{}}
	e.postgres = sync.OnceValue(e.startPostgres)
	e.mysql = sync.OnceValue(e.startMySQL)
	e.kafka = sync.OnceValue(e.startKafka)
	var err error
	e.root, err = filepath.Abs("../../..")
	e.must(err)
	t.Setenv("PATH", e.binDir()+string(filepath.ListSeparator)+os.Getenv("PATH"))

	t.Setenv("UV_THREADPOOL_SIZE", "1") // Node.js would otherwise move DuckDB between four threads and their heaps.
	session, err := duckdb.Start(e.lifetime, e.root, e.dir, 1)
	e.must(err)
	t.Cleanup(func() { e.must(session.Close()) })
	e.db = &oracle{session, map[string]*string{}}
	// Optimizing such small queries takes longer than running them, and the files change under the same names.
	_, err = e.db.Query("PRAGMA disable_optimizer; SET parquet_metadata_cache = false; SET enable_external_file_cache = false")
	e.must(err)
	e.columns, err = listedColumns(e.db)
	e.must(err)
	return e
}

// must ends the test at an error after which no case can run.
func (e *env) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// binDir is kept between tests, so that unchanged programs are not linked again.
func (e *env) binDir() string { return filepath.Join(e.root, "build", "paths") }

func (e *env) build(program string) {
	if e.built[program] {
		return
	}
	cmd := exec.CommandContext(e.t.Context(), "go", "build", "-ldflags=-s -w", "-o", e.binDir()+"/", "./cmd/"+program)
	cmd.Dir = e.root
	if out, err := cmd.CombinedOutput(); err != nil {
		e.t.Fatalf("build %s: %v\n%s", program, err, out)
	}
	e.built[program] = true
}

func (e *env) path(name string) string { return filepath.Join(e.dir, name) }

func (e *env) writeFile(name, text string) error {
	if err := os.MkdirAll(filepath.Dir(e.path(name)), 0o755); err != nil {
		return err
	}
	return os.WriteFile(e.path(name), []byte(text), 0o644)
}

// reset removes what the previous run has left.
func (e *env) reset() {
	e.pipelines = nil
	e.warnings = ""
	entries, err := os.ReadDir(e.dir)
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(e.path(entry.Name())))
	}
	e.must(err)
}
