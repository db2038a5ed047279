package incremental

import (
	"fmt"
	"slices"
	"strings"
)

// allColumns lists the columns that every table and every relation has, so that any relation can be the input of any
// other: two integers, a decimal, a float, a text and a time. Tables also have an id.
const allColumns = "a, b, d, f, s, t"

func columnNames() []string { return strings.Split(allColumns, ", ") }

type table struct {
	name        string
	keyless     bool
	largeValues bool
	writable    []string // the columns that are not generated
	notNull     []string
	partitions  []string
}

// createTable adds a table, and returns the statements that create and fill it.
func (g *generator) createTable() []string {
	t := &table{name: g.name("t"), writable: columnNames(), keyless: g.oneIn(5), largeValues: g.oneIn(3)}
	g.tables = append(g.tables, t)
	columns := strings.Split(g.expand("id {int|bigint} NOT NULL;a {smallint|int|bigint};b {int|bigint};d numeric({10|10|24},2);"+
		"f {real|float8};s {text|varchar(9000)};t {timestamp|timestamptz}{|;unused jsonb DEFAULT '[1]'}"), ";")
	g.Shuffle(len(columns), func(i, j int) { columns[i], columns[j] = columns[j], columns[i] })
	statements := []string{fmt.Sprintf("CREATE TABLE %s (%s)", t.name, strings.Join(columns, ", "))}
	if g.oneIn(3) {
		statements[0] += " PARTITION BY HASH (id)"
		for i := range 2 {
			t.partitions = append(t.partitions, fmt.Sprint(t.name, "_", i))
			statements = append(statements, fmt.Sprintf("CREATE TABLE %s PARTITION OF %s FOR VALUES WITH (MODULUS 2, REMAINDER %d)", t.partitions[i], t.name, i))
		}
	}
	alter := func(name, action string) { statements = append(statements, "ALTER TABLE "+name+" "+action) }
	alter(t.name, "ALTER s SET STORAGE EXTERNAL") // An update omits such a value from the log if it is unchanged.
	if g.oneIn(6) {
		alter(t.name, "DROP f, ADD f float8 GENERATED ALWAYS AS (b * 0.25) STORED")
		t.writable = slices.DeleteFunc(t.writable, func(column string) bool { return column == "f" })
	}
	key := g.expand("{id|id|a, id|id, t|s, id}")
	t.notNull = strings.Split(key, ", ")
	for _, column := range t.notNull {
		alter(t.name, "ALTER "+column+" SET NOT NULL")
	}
	switch {
	case t.keyless:
	case t.partitions == nil && g.oneIn(5):
		alter(t.name, fmt.Sprintf("ADD CONSTRAINT %s_key UNIQUE (%s)", t.name, key))
		alter(t.name, "REPLICA IDENTITY USING INDEX "+t.name+"_key")
	default:
		alter(t.name, "ADD PRIMARY KEY ("+key+")")
	}
	if t.keyless || g.oneIn(4) {
		for _, name := range append([]string{t.name}, t.partitions...) {
			alter(name, "REPLICA IDENTITY FULL")
		}
	}
	if !g.oneIn(6) {
		statements = append(statements, g.insert(t, 1, g.rows))
	}
	return statements
}

// hash returns an expression for a number below n. It depends only on the row's id, so a replay gives the same rows.
func (g *generator) hash(n int) string {
	return fmt.Sprintf("abs(hashint8extended(id, %d) %% %d)::int", g.IntN(1e4), n)
}

// keyValues is the number of different values in the integer columns.
func (g *generator) keyValues() int { return 2 + g.rows/3 }

// value returns an expression for a new value of a column. Values repeat often, so that rows match and tie.
func (g *generator) value(t *table, column string) string {
	var v string
	switch column {
	case "a", "b":
		v = g.hash(g.keyValues()) + " - 1"
	case "d":
		v = g.hash(20) + " * 1.37 - 5.48"
	case "f": // Sums of quarters are exact in any order.
		v = g.hash(40) + " * 0.25 - 3"
	case "t":
		v = "timestamp '1969-12-31' + " + g.hash(9) + " * interval '7:00:00.000001'"
	case "s":
		v = `(ARRAY['', 'a', 'ab', 'B', 'null', 'é😀', E'"\\\n\t,'])[1 + ` + g.hash(7) + "]"
		if t.largeValues {
			v += fmt.Sprintf(" || repeat('x', %s / 3 * 2200)", g.hash(4))
		}
	}
	if slices.Contains(t.notNull, column) {
		return v
	}
	return fmt.Sprintf("CASE WHEN %s > 0 THEN %s END", g.hash(6), v)
}

// insert returns a statement that adds the missing rows in a range of ids. A keyless table gets some of them twice.
func (g *generator) insert(t *table, first, last int) string {
	var values []string
	for _, column := range t.writable {
		values = append(values, g.value(t, column))
	}
	from := fmt.Sprintf("generate_series(%d, %d) id", first, last)
	if t.keyless {
		from += ", generate_series(0, " + g.hash(3) + " / 2) copy"
	}
	return fmt.Sprintf("INSERT INTO %s (id, %s) SELECT id, %s FROM %s WHERE id NOT IN (SELECT id FROM %[1]s)", t.name, list(t.writable), list(values), from)
}
