package life

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

const (
	stepsPerLife = 10
	// icebergSlowness is about how much longer a step takes with Iceberg, whose connector starts slowly. It gets fewer lives.
	icebergSlowness = 15
)

type database struct {
	t    *testing.T
	uri  string
	conn *pgx.Conn
}

func startDatabase(t *testing.T) *database {
	server := servers.StartPostgres(t)
	t.Setenv("PGPASSWORD", server.Password)
	t.Setenv("PGSSLMODE", "disable")
	db := &database{t: t, uri: fmt.Sprintf("postgres://%s@%s/postgres", server.User, server.Address)}
	var err error
	if db.conn, err = pgx.Connect(t.Context(), db.uri); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.conn.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	return db
}

func (db *database) exec(t *testing.T, statement string) {
	t.Helper()
	if _, err := db.conn.Exec(t.Context(), statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func (db *database) dropSlots() {
	db.exec(db.t, "SELECT pg_terminate_backend(active_pid, 60000) FROM pg_replication_slots; SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
}

func buildConnectors(t *testing.T) {
	bin := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", bin+"/", "./cmd/runink-connect-postgres", "./cmd/runink-connect-iceberg")
	build.Dir = filepath.Join("..", "..", "..")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// TestLives performs RUNINK_STEPS steps, in lives with consecutive seeds from RUNINK_SEED. The first seeds take each kind of
// target in each of its modes.
func TestLives(t *testing.T) {
	testenv.Needs(t, "PostgreSQL")
	buildConnectors(t)
	db, catalog := startDatabase(t), startCatalog(t)
	var kinds []life
	for _, target := range targets() {
		for _, mode := range append([]string{modeReplace}, target.modes[min(1, len(target.modes)):]...) {
			kinds = append(kinds, life{target: target, mode: mode})
		}
	}
	first, steps := testenv.Uint(t, "RUNINK_SEED", 1), testenv.Uint(t, "RUNINK_STEPS", uint64(len(kinds)*stepsPerLife))
	isIceberg := func(l life) bool { return strings.Contains(l.target.uri, "iceberg://") }
	kinds = append(kinds, slices.Repeat(slices.DeleteFunc(slices.Clone(kinds), isIceberg), icebergSlowness-1)...)
	for seed := first; seed < first+(steps+stepsPerLife-1)/stepsPerLife && !t.Failed(); seed++ {
		l := kinds[seed%uint64(len(kinds))]
		t.Run(fmt.Sprintf("seed=%d,%s,%s", seed, l.target.name, l.mode), func(t *testing.T) {
			l.T, l.database, l.catalog, l.random = t, db, catalog, rand.New(rand.NewPCG(seed, 0))
			l.dir, l.table, l.format = t.TempDir(), fmt.Sprint("t", seed), []string{"csv", "jsonl"}[l.random.IntN(2)]
			l.begin()
			for range stepsPerLife {
				l.step()
				l.compare()
			}
		})
	}
}

// begin gives the target its first rows.
func (l *life) begin() {
	if l.target.name == "postgres" {
		key := map[bool]string{true: "PRIMARY KEY"}[l.mode == modeUpsert || l.mode == modeFollow]
		l.database.exec(l.T, fmt.Sprintf("CREATE TABLE %s (id text %s, day date, amount numeric, k text, n bigint)", l.table, key))
	}
	if l.mode == modeFollow {
		l.beginStream()
		return
	}
	for _, day := range days() {
		l.input = append(l.input, l.newRow(day))
	}
	l.loadAndCompare(days()[0])
	l.compare()
}
