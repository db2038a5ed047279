package life

import (
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
)

// The ways in which a sink treats the rows that its target has.
const (
	modeReplace   = "replace"
	modeAppend    = "append"
	modeUpsert    = "upsert"
	modeOverwrite = "overwrite"
)

// target is a kind of sink. In its texts, NAME stands for the life's table, DIR for its directory, DB for the server and CATALOG for the catalog's options.
type target struct {
	name   string
	uri    string   // with the options that both a sink and a source need
	modes  []string // nil if the sink always replaces its rows
	source string   // if it differs from uri
	// addForeign writes a row as somebody else would. It is nil if the target has a single writer.
	addForeign func(l *life, r row)
	// ownsAllRows is true if replacing also deletes the rows of others, because it names the whole table.
	ownsAllRows bool
	// keepsOtherDays is true if replacing spares the days before and after those of the new rows.
	keepsOtherDays bool
}

func targets() []target {
	return []target{
		{name: "file", uri: `"file://out.parquet"`},
		{name: "files", uri: `"file://out/{day}.csv"`, source: `"file://out/*.csv", types=["amount=string"]`, addForeign: addFile, keepsOtherDays: true},
		{name: "table", uri: `"table://t"`, modes: []string{modeReplace, modeAppend, modeOverwrite}},
		{name: "postgres", uri: `"DB", table=NAME`, modes: []string{modeReplace, modeAppend, modeUpsert, modeOverwrite, modeFollow}, addForeign: insertRow, ownsAllRows: true},
		{name: "iceberg", uri: `"iceberg://DIR/lake"`, modes: []string{modeReplace, modeAppend, modeUpsert, modeOverwrite, modeFollow}, addForeign: appendByPipeline, ownsAllRows: true},
		{name: "catalog", uri: `"iceberg://shop.NAME", CATALOG`, modes: []string{modeReplace, modeAppend, modeUpsert}, addForeign: appendByPipeline, ownsAllRows: true},
	}
}

func (l *life) expand(text string) string {
	return strings.NewReplacer("NAME", l.table, "DIR", l.dir, "DB", l.database.uri, "CATALOG", l.catalog.options).Replace(text)
}

func addFile(l *life, r row) {
	l.write(filepath.Join("out", r.id+".csv"), csvHeader+",n\n"+r.csv()+",1\n")
}

func insertRow(l *life, r row) {
	l.database.exec(l.T, fmt.Sprintf("INSERT INTO %s (id, day, amount) VALUES ('%s', '%s', %s)", l.table, r.id, r.day, r.amount))
}

func appendByPipeline(l *life, r row) {
	l.write("other.csv", csvHeader+"\n"+r.csv()+"\n")
	columns := `@step("derive", n="int(k)", on_error=fail)`
	if l.mode == modeFollow {
		columns = `@step("select", fields=[id, day, amount])`
	}
	l.must(l.run(nil, `@source("file://other.csv", types=["k=string"], on_error=fail)`, columns,
		"@sink("+l.expand(l.target.uri)+", mode=append, on_error=fail)"))
}

// stored returns the ID and the amount of each row in the target.
func (l *life) stored() (rows []string) {
	if l.target.name == "files" && len(l.rows) == 0 {
		left, err := filepath.Glob(filepath.Join(l.dir, "out", "*.csv"))
		l.must(err)
		return left
	}
	if l.target.name == "postgres" {
		found, err := l.database.conn.Query(l.Context(), "SELECT id || '=' || amount FROM "+l.table)
		l.must(err)
		rows, err = pgx.CollectRows(found, pgx.RowTo[string])
		l.must(err)
		return rows
	}
	source := l.target.source
	if source == "" {
		source = l.target.uri
	}
	l.must(l.run(nil, "@source("+l.expand(source)+", on_error=fail)", `@step("select", fields=[id, amount])`, `@sink("file://stored.csv", on_error=fail)`))
	text, err := os.ReadFile(filepath.Join(l.dir, "stored.csv"))
	l.must(err)
	records, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	l.must(err)
	for _, r := range records[1:] {
		rows = append(rows, r[0]+"="+r[1])
	}
	return rows
}
