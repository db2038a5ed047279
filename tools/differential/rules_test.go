package differential

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/scripttest"
	"github.com/runink/runink/tools/testenv"
)

// newRuleTrial generates a pipeline that the rules can change: joins and ranks, followed by filters that reject no rows.
func newRuleTrial(seed uint64) *trial {
	d := newPartRand(seed, &shrinkState{})
	t := &trial{files: map[string]string{}, mode: pick(d, modes()...)}
	if !d.oneIn(4) {
		t.sqlNulls = true
	} else {
		t.blocks = []string{"@nulls(reject)\nScenario: trial"}
	}
	s := t.source(d.fork(), "main", nil, d.oneIn(8))
	for i, d := range d.parts(2, 4) {
		s = pick(d, join, join, join, join, rename, union, firstRanks, compareIntegers, pick(d, steps...))(t, d, fmt.Sprint("s", i), s)
	}
	t.sink(d.fork(), compareIntegers(t, d.fork(), "last", s))
	return t
}

func compareIntegers(t *trial, d partRand, name string, in stream) stream {
	usable := slices.DeleteFunc(in.columnsOfKind("i"), func(c column) bool { return c.stored != "int64" })
	if len(usable) == 0 {
		return in
	}
	var tests []string
	for _, placeholder := range []string{"A", "B", "C"} {
		value := pick(d, usable...).name
		if !t.sqlNulls {
			value = "coalesce(" + value + ", 3)"
		}
		tests = append(tests, placeholder, value+pick(d, " > 1", " < 9", " != 2", " < 2100"))
	}
	return t.where(name, in, strings.NewReplacer(tests...).Replace(pick(d, "A", "A and B", "A or B", "A and B or A and C", "A and not (B and C)")))
}

// where adds a filter whose condition is also SQL.
func (t *trial) where(name string, in stream, condition string) stream {
	t.step("filter", name, in.name, `where="`+condition+`"`)
	t.table(name, "FROM %s WHERE %s", in.name, condition)
	return in.copyAs(name)
}

func firstRanks(t *trial, d partRand, name string, in stream) stream {
	args, partition, order := partitions(d, in)
	if args == nil {
		return in
	}
	out, rank := in.copyAs(name+"_ranked"), name+"_rank"
	out.put(column{valueType: valueType{kind: integer}, name: rank, stored: "int64"})
	call, by := "row_number()", "_order"
	if d.oneIn(2) {
		call, by = "rank()", list(order)
	}
	t.step("window", out.name, in.name, append(args, rank+`="`+call+`"`)...)
	t.table(out.name, "SELECT *, %s OVER (%s ORDER BY %s) AS %s FROM %s", call, partition, by, rank, sorted(in.name, order))
	return t.where(name, out, rank+pick(d, " <= 2", " < 3", " == 1", " > 1"))
}

// TestEachRuleOff runs each trial with all rules, without pushing filters, and without the next rule in turn.
// RUNINK_SEED and RUNINK_TRIALS choose the trials.
func TestEachRuleOff(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first, trials := testenv.Uint(t, "RUNINK_SEED", 1), testenv.Uint(t, "RUNINK_TRIALS", 36)
	j := startRunner(t)
	for seed := first; seed < first+trials; seed++ {
		x := newRuleTrial(seed)
		v, err := j.run(t.Context(), x)
		if err != nil || v.difference != "" {
			t.Fatalf("RUNINK_SEED=%d: %v %s\n%s", seed, err, v.difference, x.pipeline())
		}
		if v.rows == 0 {
			continue
		}
		want, wantLetters := j.outputs(t, x)
		for _, rule := range []rules.Rule{rules.PushFilters, rules.All()[seed%uint64(len(rules.All()))]} {
			x.mode.Without = rule
			if _, err := scripttest.Run(t.Context(), j.dir, x.pipeline(), x.mode); err != nil {
				t.Fatalf("RUNINK_SEED=%d without %q: %v\n%s", seed, rule, err, x.pipeline())
			}
			got, letters := j.outputs(t, x)
			if difference := compare(x.result, got, want); difference != "" || !slices.Equal(letters, wantLetters) {
				t.Fatalf("RUNINK_SEED=%d without %q: %s\ndead letters %q, want %q\n%s", seed, rule, difference, letters, wantLetters, x.pipeline())
			}
		}
	}
}

// outputs returns the rows and the sorted dead letters of the latest run.
func (j *runner) outputs(t *testing.T, x *trial) (outcome, []string) {
	o, outputErr := j.readOutput(x)
	letters, lettersErr := os.ReadFile(filepath.Join(j.dir, "rejected.jsonl"))
	if err := errors.Join(outputErr, lettersErr); err != nil {
		t.Fatal(err)
	}
	return o, slices.Sorted(strings.Lines(string(letters)))
}
