package life

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
)

// modeFollow is the life of a stream that copies a PostgreSQL table. life.input holds the rows of that table.
const modeFollow = "follow"

func (l *life) beginStream() {
	l.database.exec(l.T, l.expand("CREATE TABLE NAME_source (id text PRIMARY KEY, day date, amount integer); ALTER TABLE NAME_source REPLICA IDENTITY FULL"))
	l.Cleanup(l.database.dropSlots)
	l.follow(false)
}

func (l *life) insertIntoSource(r row) {
	l.database.exec(l.T, l.expand(fmt.Sprintf("INSERT INTO NAME_source VALUES ('%s', '%s', %s)", r.id, r.day, r.amount)))
	l.input = append(l.input, r)
}

// changeSource inserts, updates and deletes rows while the stream is stopped.
func (l *life) changeSource(day string) {
	for range 1 + l.random.IntN(4) {
		r, at := l.newRow(day), l.random.IntN(len(l.input)+1)
		switch {
		case at == len(l.input):
			l.insertIntoSource(r)
		case l.random.IntN(2) == 0:
			l.database.exec(l.T, l.expand(fmt.Sprintf("DELETE FROM NAME_source WHERE id = '%s'", l.input[at].id)))
			l.input = slices.Delete(l.input, at, at+1)
		default:
			l.database.exec(l.T, l.expand(fmt.Sprintf("UPDATE NAME_source SET amount = %s WHERE id = '%s'", r.amount, l.input[at].id)))
			l.input[at].amount = r.amount
		}
	}
}

func (l *life) startStream(reread bool) *connectortest.Running {
	blocks := []string{"@checkpoint(every=20ms)\nScenario: Life", l.expand(`@source("DB", table=NAME_source, follow=true, name=in)`)}
	if l.hasFilter {
		blocks = append(blocks, `@step("filter", where="amount != 3")`)
	}
	sink := l.expand(l.target.uri) + ", mode=upsert, key=id, operation=op, name=out"
	if l.target.name == "iceberg" {
		sink += ", size=1" // Otherwise the sink collects checkpoints for a minute.
	}
	if l.ownsTarget {
		sink += ", reread=replace"
	}
	blocks = append(blocks, "@sink("+sink+")", `@dlq("file://rejected.jsonl")`)
	return connectortest.Start(l.T, l.dir, strings.Join(blocks, "\n\n"), local.StreamOptions{State: filepath.Join(l.dir, "state"), Reread: reread})
}

// follow runs the stream until it has copied a new last row. An Iceberg table that has other writers must refuse --reread,
// until the user gives it to the pipeline.
func (l *life) follow(reread bool) {
	replaces := reread
	last := l.newRow(days()[0])
	last.amount = "1"
	l.insertIntoSource(last)
	isForeign := func(r storedRow) bool { return r.isForeign }
	if replaces && !l.ownsTarget && l.target.name != "postgres" && slices.ContainsFunc(l.rows, isForeign) {
		l.startStream(reread).AwaitFailure("may be those of another writer")
		l.compare()
		l.ownsTarget, reread = true, false
	}
	run := l.startStream(reread)
	if len(l.rows) == 0 { // An Iceberg table cannot be read before its first commit.
		run.Await("in", 1)
	}
	run.Until("the last row is copied", func() bool { return slices.Contains(l.stored(), last.id+"=1") })
	run.Stop()
	l.rows = slices.DeleteFunc(l.rows, func(r storedRow) bool { return !r.isForeign || replaces && l.ownsTarget })
	for _, r := range l.input {
		if !l.hasFilter || !r.isFiltered() {
			l.rows = append(l.rows, storedRow{row: r})
		}
	}
}

// streamStep performs one random event. The source has a row store, which turns TRUNCATE and a new snapshot into the
// changes of single rows.
func (l *life) streamStep(day string) {
	switch n := l.random.IntN(100); {
	case n < 30:
		l.note("changes")
		l.changeSource(day)
		l.follow(false)
	case n < 50:
		l.note("changes and --reread")
		l.changeSource(day)
		l.follow(true)
	case n < 60:
		l.note("edit and --reread")
		l.hasFilter = !l.hasFilter
		l.follow(true)
	case n < 70:
		l.note("TRUNCATE")
		l.database.exec(l.T, l.expand("TRUNCATE NAME_source"))
		l.input = nil
		l.follow(false)
	case n < 78:
		l.note("rewritten column")
		l.database.exec(l.T, l.expand("ALTER TABLE NAME_source ALTER amount TYPE integer USING 2"))
		for i := range l.input {
			l.input[i].amount = "2"
		}
		l.follow(false)
	default:
		l.addForeignRow(day)
	}
}
