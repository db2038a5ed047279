package life

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/connectortest"
)

// life is one pipeline, with the rows and dead letters that it must have written.
type life struct {
	*testing.T
	random     *rand.Rand
	database   *database
	catalog    *catalog
	dir, table string
	target     target
	mode       string
	format     string

	lastID     int
	input      []row
	hasFilter  bool
	ownsTarget bool // the sink has reread=replace
	rows       []storedRow
	letters    []string // the IDs
	history    []string
}

type storedRow struct {
	row
	isForeign bool
}

func (l *life) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatalf("%v\n%s", err, strings.Join(l.history, "\n"))
	}
}

func (l *life) write(name, text string) {
	path := filepath.Join(l.dir, name)
	l.must(os.MkdirAll(filepath.Dir(path), 0o755))
	l.must(os.WriteFile(path, []byte(text), 0o644))
}

func (l *life) run(params map[string]string, blocks ...string) error {
	_, err := connectortest.RunWith(l.T, l.dir, strings.Join(blocks, "\n\n"), params)
	return err
}

// load runs the pipeline on its input file. rule is a quality rule, or "".
func (l *life) load(day, rule string) error {
	head, params := "Scenario: Life", map[string]string{}
	blocks := []string{fmt.Sprintf(`@source("file://in.%s", types=["k=string", "day=date"]) %s`, l.format, rule)}
	sink := l.expand(l.target.uri)
	if l.target.modes != nil {
		sink += ", mode=" + l.mode
	}
	switch l.mode {
	case modeUpsert:
		sink += ", key=id"
	case modeOverwrite:
		head, params[plan.ParamPartition] = `@partitioned(by=day, since="`+days()[0]+`")`+"\n"+head, day
		blocks, sink = append(blocks, `@step("filter", where="day >= ${local_start} && day < ${local_end}")`), sink+", time=day"
	}
	if l.hasFilter {
		blocks = append(blocks, `@step("filter", where="amount != 3")`)
	}
	return l.run(params, slices.Concat([]string{head}, blocks, []string{`@step("derive", n="int(k)")`, "@sink(" + sink + ")", `@dlq("file://rejected.jsonl")`})...)
}

// sort returns what a run does with each row of an input.
func (l *life) sort(input []row, day string) (written []row, letters []string, ruleBreaks int) {
	for _, r := range input {
		switch {
		case r.isMalformed:
			letters = append(letters, r.id)
		case l.mode == modeOverwrite && r.day != day, l.hasFilter && r.isFiltered():
		case r.breaksRule():
			letters, ruleBreaks = append(letters, r.id), ruleBreaks+1
		default:
			written = append(written, r)
		}
	}
	return written, letters, ruleBreaks
}

// commit applies a successful run to the model.
func (l *life) commit(written []row, letters []string, day string) {
	l.rows = slices.DeleteFunc(l.rows, func(old storedRow) bool {
		switch l.mode {
		case modeReplace:
			isCovered := slices.ContainsFunc(written, func(r row) bool { return r.day <= old.day }) && slices.ContainsFunc(written, func(r row) bool { return r.day >= old.day })
			return (!old.isForeign || l.target.ownsAllRows) && (isCovered || !l.target.keepsOtherDays)
		case modeOverwrite:
			return old.day == day
		}
		return l.mode == modeUpsert && slices.ContainsFunc(written, func(r row) bool { return r.id == old.id })
	})
	if l.mode == modeReplace && !slices.ContainsFunc(l.rows, func(r storedRow) bool { return !r.isForeign }) {
		l.letters = nil
	}
	for _, r := range written {
		l.rows = append(l.rows, storedRow{row: r})
	}
	l.letters = append(l.letters, letters...)
}

// loadAndCompare runs the pipeline on l.input, which must fail only if it would replace rows after rejecting all of its own.
func (l *life) loadAndCompare(day string) {
	l.writeInput(l.input)
	written, letters, ruleBreaks := l.sort(l.input, day)
	err := l.load(day, "")
	if mustFail := len(written) == 0 && ruleBreaks > 0 && (l.mode == modeReplace || l.mode == modeOverwrite); mustFail {
		l.expectFailure(err, "has rejected all its rows")
		return
	}
	l.must(err)
	l.commit(written, letters, day)
}

func (l *life) expectFailure(err error, pattern string) {
	if !regexp.MustCompile(pattern).MatchString(fmt.Sprint(err)) {
		l.must(fmt.Errorf("got the error %w, want %s", err, pattern))
	}
}

func (l *life) note(event string) { l.history = append(l.history, event) }

func (l *life) addForeignRow(day string) {
	l.note("other writer")
	r := l.newRow(day)
	l.target.addForeign(l, r)
	l.rows = append(l.rows, storedRow{r, true})
}

// step performs one random event.
func (l *life) step() {
	day := days()[l.random.IntN(len(days()))]
	l.note("on " + day + ":")
	if l.mode == modeFollow {
		l.streamStep(day)
		return
	}
	if l.target.name == "catalog" {
		staleLoads, losesReply := l.random.IntN(3), l.random.IntN(4) == 0
		l.note(fmt.Sprintf("%d stale replies, lost reply: %t", staleLoads, losesReply))
		l.catalog.mislead(staleLoads, losesReply)
		defer l.catalog.mislead(0, false)
	}
	switch n := l.random.IntN(100); {
	case n < 45:
		l.input = l.newInput(n < 5)
		l.note(fmt.Sprint("load ", l.input))
		l.loadAndCompare(day)
	case n < 60:
		l.note("rerun or backfill")
		l.loadAndCompare(day)
	case n < 72:
		l.note("edit")
		l.hasFilter = !l.hasFilter
		l.loadAndCompare(day)
	case n < 85 && l.target.addForeign != nil:
		l.addForeignRow(day)
	case n < 98:
		l.note("broken rule")
		l.writeInput(l.newInput(false))
		l.expectFailure(l.load(day, `@quality("rowCount", mustBeGreaterThan=1000)`), "rowCount")
	default:
		l.note("late row")
		l.writeInput(l.withLateRow(day))
		l.expectFailure(l.load(day, ""), "inferred")
	}
}

var idInLetter = regexp.MustCompile(`"original":"[^r]*(row\d+)`)

func (l *life) compare() {
	var want []string
	for _, r := range l.rows {
		want = append(want, r.id+"="+r.amount)
	}
	l.expectSame("the target", l.stored(), want)
	text, err := os.ReadFile(filepath.Join(l.dir, "rejected.jsonl"))
	if !errors.Is(err, os.ErrNotExist) { // A stream creates the file for its first dead letter.
		l.must(err)
	}
	var letters []string
	for line := range strings.Lines(string(text)) {
		letters = append(letters, cmp.Or(append(idInLetter.FindStringSubmatch(line), "", "")[1], line))
	}
	l.expectSame("the dead letters", letters, l.letters)
}

func (l *life) expectSame(what string, got, want []string) {
	got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		l.must(fmt.Errorf("%s: got %.2000q, want %q", what, got, want))
	}
}
