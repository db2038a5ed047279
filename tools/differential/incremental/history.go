package incremental

import (
	"fmt"
	"slices"
)

// event is what the test does after a transaction.
type event string

const (
	proceed      event = "proceed"
	awaitSlot    event = "wait for the replication slot" // so that the next transactions overlap the snapshot
	awaitSink    event = "wait for the sinks"
	kill         event = "kill the run"
	awaitFailure event = "wait for the run to fail, and start it again"
)

type transaction struct {
	statements []string
	clockAt    int // the position of the clock's update among the statements
	then       event
	// delay precedes the event. Its unit is the time that the pipeline last took to publish a transaction.
	delay float64
	// hasBadValues is true if the tables may then have a value that fails the run.
	hasBadValues bool
}

// sql returns the script of the transaction with the given number. The first is 1.
func (t transaction) sql(number int) string {
	tick := fmt.Sprint("UPDATE clock SET n = ", number)
	return "BEGIN;\n" + script(slices.Insert(slices.Clone(t.statements), t.clockAt, tick)) + "COMMIT;\n"
}

func (g *generator) history() []transaction {
	history := make([]transaction, 24)
	for i := range history {
		t := &history[i]
		for range 1 + g.IntN(4) {
			t.statements = append(t.statements, g.change(pick(g, g.tables...)))
		}
		t.clockAt, t.then = g.IntN(len(t.statements)+1), proceed
		if i%6 == 5 {
			t.then = awaitSink
		}
	}
	history[0].then = awaitSlot
	for _, round := range g.Perm(4)[:2] {
		t := &history[6*round+1+g.IntN(4)]
		t.then, t.delay = kill, g.Float64()*g.Float64()
	}
	return history
}

// change returns statements that cannot fail, and whose effect does not depend on the physical order of rows.
func (g *generator) change(t *table) string {
	id := 1 + g.IntN(g.rows)
	where := g.expand("{id = %d|%s = 0|%[2]s < 2|a = %d|b IS NULL}", id, g.hash(4), g.IntN(g.keyValues()))
	switch n := g.IntN(100); {
	case n < 25:
		return g.insert(t, pick(g, 1, id), pick(g, id, g.rows))
	case n < 58:
		column := pick(g, append([]string{"a", "b"}, t.writable...)...)
		return fmt.Sprintf("UPDATE %s SET %s = %s WHERE %s", t.name, column, g.value(t, column), where)
	case n < 70:
		return fmt.Sprintf("DELETE FROM %s WHERE %s", t.name, where)
	case n < 75: // one of several equal rows
		return g.expand("{DELETE FROM %s|UPDATE %[1]s SET b = 1} WHERE (tableoid, ctid) = (SELECT tableoid, ctid FROM %[1]s WHERE id >= %d ORDER BY id, %s LIMIT 1)", t.name, id, allColumns)
	case n < 81: // A row takes over the key of another.
		return fmt.Sprintf("DELETE FROM %s WHERE id = %d; UPDATE %[1]s SET id = %[2]d WHERE id = %d", t.name, id, 1+g.IntN(g.rows))
	case n < 85: // All rows exchange their keys.
		return fmt.Sprintf("UPDATE %s SET id = -id; UPDATE %[1]s SET id = id + %d", t.name, g.rows+1)
	case n < 88:
		return fmt.Sprintf("UPDATE %s SET a = a WHERE %s", t.name, where)
	case n < 92:
		return fmt.Sprintf("SAVEPOINT %s; %s; ROLLBACK TO %[1]s", g.name("undone"), g.change(t))
	case n < 93: // rows that exist only within the transaction
		return fmt.Sprintf("%s; DELETE FROM %s WHERE id > %d", g.insert(t, g.rows+1, 8*g.rows), t.name, g.rows)
	case n < 95:
		return "TRUNCATE " + pick(g, append([]string{t.name}, t.partitions...)...)
	case n < 97:
		return "TRUNCATE " + t.name + "; " + g.insert(t, 1, g.rows)
	case n < 98:
		return g.expand("ALTER TABLE %s ALTER {a TYPE bigint|s TYPE text}", t.name)
	default:
		return g.expand("ALTER TABLE %s ADD COLUMN %s {int|text|int NOT NULL DEFAULT 7|text DEFAULT 'new'}", t.name, g.name("added"))
	}
}
