package matrix

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/tools/differential/known"
	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

var update = flag.Bool("update", false, "rewrite the file of known failures")

func startPostgres(t *testing.T) postgres {
	server := servers.StartPostgres(t)
	url := fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable&timezone=UTC&jit=off&log_min_messages=fatal", server.User, server.Password, server.Address)
	conn, err := pgconn.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := conn.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := conn.Exec(t.Context(), values.PostgresSetup).Close(); err != nil {
		t.Fatal(err)
	}
	return postgres{conn}
}

func startRunner(t *testing.T, dialect string) *runner {
	pg := startPostgres(t)
	duck := &duckDB{root: "../../..", dir: t.TempDir()}
	if err := duck.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := duck.session.Close(); err != nil {
			t.Error(err)
		}
	})
	subject := &runink{files: duck, dialect: dialect, inputs: map[string]string{}}
	r := &runner{
		duckDB: duck, postgres: pg, meaning: duck.evaluate, other: pg.evaluate, subject: subject.engineFor,
		domains: slices.Concat(typeDomains(), literalDomains()), report: newReport(), inPostgres: dialect == lang.DialectPostgres,
	}
	if r.inPostgres {
		r.domains = filter(r.domains, (*domain).existsInPostgres)
	}
	return r
}

// TestMatrix makes a brief run with fixed seeds, unless RUNINK_CASES, RUNINK_CALLS, RUNINK_FUNCTION or RUNINK_TYPE is set.
func TestMatrix(t *testing.T) { runMatrix(t, startRunner(t, lang.DialectDuckDB)) }

// TestPostgresDialect is like TestMatrix, for the functions that PostgreSQL has.
func TestPostgresDialect(t *testing.T) { runMatrix(t, startRunner(t, lang.DialectPostgres)) }

func runMatrix(t *testing.T, r *runner) {
	// Each query allocates buffers that are large compared with the live heap.
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(2 << 30))
	grammar := grammarOperations(typeDomains())
	names := filter(sql.FunctionNames(), func(name string) bool {
		return !slices.ContainsFunc(grammar, func(op *operation) bool { return op.name == name })
	})
	functions, err := r.functionOperations(t.Context(), names)
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Concat(grammar, functions, writtenOperations())
	if r.inPostgres {
		all = filter(all, func(op *operation) bool { return op.inPostgres || slices.Contains(grammar, op) })
		all = append(all, quotientOfSum())
	}
	if os.Getenv("RUNINK_CASES")+os.Getenv("RUNINK_CALLS")+os.Getenv("RUNINK_FUNCTION")+os.Getenv("RUNINK_TYPE") == "" {
		r.outer = grammar // so that a new function does not change the nested calls
		runBriefly(t, r, all)
	} else {
		r.outer = all
		run := runLong
		if os.Getenv("RUNINK_PAIRS") != "" {
			run = runPairs
		}
		run(t, r, selected(t, "RUNINK_FUNCTION", all, func(op *operation) string { return op.name }))
	}
	t.Log(&r.report)
}

// callsPerRound favours the operators, which accept far more combinations of types than a function, and the operations
// whose calls have only one case.
func callsPerRound(op *operation) uint64 {
	switch {
	case op.write != nil:
		return 48
	case strings.HasPrefix(op.name, "op_"):
		return 4
	}
	return 1
}

// mixedSeed is a bit in the seed of each mixed call, so that RUNINK_CALLS can repeat it.
const mixedSeed = 1 << 31

// seedsOfRound returns the seeds of an operation's calls in one round.
func seedsOfRound(op *operation, round uint64) (seeds []uint64) {
	const mixedCalls = 12
	for i := range callsPerRound(op) {
		seeds = append(seeds, round*callsPerRound(op)+i)
	}
	for i := uint64(0); i < mixedCalls && mixedForms[op.name] != nil; i++ {
		seeds = append(seeds, mixedSeed+round*mixedCalls+i)
	}
	return seeds
}

func runBriefly(t *testing.T, r *runner, operations []*operation) {
	r.casesPerCall = 7
	for _, op := range operations {
		for _, seed := range seedsOfRound(op, 0) {
			if err := r.run(t.Context(), op, seed, requirement{isMixed: seed&mixedSeed != 0}); err != nil {
				t.Fatal(err)
			}
		}
		if !r.report.answered[op] && !r.inPostgres {
			class := known.Class{Group: "without an oracle", Member: op.name}
			r.report.failures[class] = "neither database answers a call: add the texts that it needs to domains.go, or its syntax to operations.go"
		}
	}
	if err := r.report.failures.Check("testdata/"+t.Name()+".txt", *update); err != nil {
		t.Error(err)
	}
}

// runLong reports all failures. Every second call of an operation takes the next type for one argument, so that each
// type reaches each position, whatever the catalogs say.
func runLong(t *testing.T, r *runner, operations []*operation) {
	r.casesPerCall = 48
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	cases := testenv.Uint(t, "RUNINK_CASES", 2000)
	types := selected(t, "RUNINK_TYPE", r.domains, func(d *domain) string { return d.Name })
	allTypes := len(types) == len(r.domains)
	reported := map[known.Class]bool{}
	run := func(op *operation, seed uint64) {
		required := requirement{isMixed: seed&mixedSeed != 0}
		if !required.isMixed && op.write == nil && (seed%2 == 1 || !allTypes) {
			types := types
			if allTypes {
				types = filter(types, func(d *domain) bool { return d.suits(op) })
			}
			step := newGenerator(nil, op.name, seed>>32).IntN(1<<20) + int(uint32(seed)/2)
			required = requirement{domain: types[step%len(types)], position: step / len(types)}
		}
		if err := r.run(t.Context(), op, seed, required); err != nil {
			t.Fatal(err)
		}
		for class, example := range r.report.failures {
			if !reported[class] {
				t.Errorf("%s, RUNINK_CALLS=%s:%d\n\t%s", class, op.name, seed, example)
				reported[class] = true
			}
		}
	}
	if calls := os.Getenv("RUNINK_CALLS"); calls != "" {
		for text := range strings.FieldsSeq(calls) {
			run(parseCall(t, text, operations))
		}
		return
	}
	for round := uint64(0); r.report.cases < cases; round++ {
		for _, op := range operations {
			for _, seed := range seedsOfRound(op, round) {
				run(op, first<<32+seed)
			}
		}
	}
	t.Logf("RUNINK_SEED=%d", first)
}

// runPairs calls each operation with each selected type beside every type, in both orders. Random calls seldom reach a
// given pair, and the overload that a literal selects depends on the pair.
func runPairs(t *testing.T, r *runner, operations []*operation) {
	r.casesPerCall = 4
	seed := testenv.Uint(t, "RUNINK_SEED", 1) << 32
	for _, op := range operations {
		suits := func(d *domain) bool { return d.suits(op) }
		for _, one := range filter(selected(t, "RUNINK_TYPE", r.domains, func(d *domain) string { return d.Name }), suits) {
			for _, other := range filter(r.domains, suits) {
				for position := range 2 {
					seed++
					if err := r.run(t.Context(), op, seed, requirement{domain: one, position: position, others: other}); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
	for class, example := range r.report.failures {
		t.Errorf("%s\n\t%s", class, example)
	}
}

// selected returns the items whose whole name matches the regular expression in an environment variable, if it is set.
func selected[T any](t *testing.T, variable string, all []T, name func(T) string) []T {
	if os.Getenv(variable) == "" {
		return all
	}
	pattern, err := regexp.Compile("^(" + os.Getenv(variable) + ")$")
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	found := filter(all, func(x T) bool { return pattern.MatchString(name(x)) })
	if len(found) == 0 {
		t.Fatalf("%s matches nothing", variable)
	}
	return found
}

// parseCall parses OPERATION:SEED, with which a failure can be repeated.
func parseCall(t *testing.T, text string, operations []*operation) (*operation, uint64) {
	name, number, _ := strings.Cut(text, ":")
	seed, err := strconv.ParseUint(number, 10, 64)
	i := slices.IndexFunc(operations, func(op *operation) bool { return op.name == name })
	if err != nil || i < 0 {
		t.Fatalf("RUNINK_CALLS: %q is not OPERATION:SEED", text)
	}
	return operations[i], seed
}
