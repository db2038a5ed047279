package main

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// Keys of @source and @sink, beside those of every database.
const (
	optionMode    = "mode"
	optionKey     = "key"
	optionSSLMode = "sslmode"
	// optionOperation names the column that says which rows are to be deleted.
	optionOperation = "operation"
)

// What a sink does with the rows that its table has.
const (
	modeAppend  = "append"
	modeReplace = "replace"
	modeUpsert  = "upsert"
)

// What happened to a row: the values of a followed table's column op, and of the column that operation= names.
const (
	opInsert = "insert"
	opUpdate = "update"
	opDelete = "delete"
)

var system = sqldb.System{Name: "PostgreSQL", Scheme: "postgres", HostVariable: "PGHOST", DatabaseVariable: "PGDATABASE"}

// place is where an endpoint's rows are.
type place struct {
	sqldb.Place
	sslmode   string
	mode      string // of a sink
	key       []string
	operation string
}

// locate takes an endpoint apart. What it leaves open comes from the variables that psql reads.
func locate(e connector.Endpoint) (place, error) {
	keys := []string{optionSSLMode}
	if e.Sink {
		keys = []string{optionMode, optionKey, optionOperation, optionSSLMode}
	}
	defaults := sqldb.Place{Host: os.Getenv("PGHOST"), Port: cmp.Or(os.Getenv("PGPORT"), "5432"), Database: os.Getenv("PGDATABASE")}
	at, err := system.Locate(e, defaults, keys...)
	if err != nil {
		return place{}, err
	}
	o := e.Options
	p := place{Place: at, sslmode: cmp.Or(o[optionSSLMode], os.Getenv("PGSSLMODE"), "prefer"), mode: o[optionMode], operation: o[optionOperation]}
	if o[optionKey] != "" {
		p.key = strings.Split(o[optionKey], ",")
	}
	modes := []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}
	if !slices.Contains(modes, p.sslmode) {
		return place{}, connector.InvalidField(optionSSLMode, "write one of "+strings.Join(modes, ", "), "%q is no sslmode", p.sslmode)
	}
	if !e.Sink {
		return p, p.checkFollow(e.Follow)
	}
	return p, p.checkMode(e.Follow)
}

func (p *place) checkFollow(follow bool) error {
	switch {
	case follow && p.Query != "":
		return connector.InvalidField(sqldb.OptionQuery, "write table=, and filter its rows by a step", "follow=true reads the changes of a table, and a query has none")
	case follow && p.Growing != "":
		return connector.InvalidField(sqldb.OptionGrowing, "remove growing=", "follow=true reads the changes of a table, and needs no growing column")
	}
	return nil
}

func (p *place) checkMode(follow bool) error {
	switch p.mode {
	case "":
		p.mode = modeAppend
	case modeAppend, modeReplace, modeUpsert:
	default:
		return connector.InvalidField(optionMode, "write append, replace or upsert", "%q is no mode", p.mode)
	}
	switch {
	case p.mode == modeUpsert && len(p.key) == 0:
		return connector.InvalidField(optionMode, "write key= with the columns that tell rows apart", "mode=upsert needs a key")
	case p.mode != modeUpsert && len(p.key) > 0:
		return connector.InvalidField(optionKey, "write mode=upsert, or remove the key", "only mode=upsert has a key")
	case p.mode != modeUpsert && p.operation != "":
		return connector.InvalidField(optionOperation, "write mode=upsert and key=, or remove operation=", "only mode=upsert deletes rows by a column")
	case slices.Contains(p.key, p.operation) && p.operation != "":
		return connector.InvalidField(optionOperation, "remove it from key=", "column %s holds the operation, and is not written to the table", p.operation)
	case p.mode == modeReplace && follow:
		return connector.InvalidField(optionMode, "write mode=append, or mode=upsert and key=", "mode=replace needs all rows, and the rows of this sink never end")
	}
	return nil
}

func (p *place) holdsOperation(c connector.Column) bool {
	return p.operation != "" && c.Name == p.operation
}

// checkValues refuses what only the pipeline's text shows.
func (p *place) checkValues(e connector.Endpoint) error {
	if err := sqldb.NoParameters(e); err != nil {
		return err
	}
	if len(e.Columns) == 0 { // they are not known yet
		return nil
	}
	has := func(name string) bool {
		return slices.ContainsFunc(e.Columns, func(c connector.Column) bool { return c.Name == name })
	}
	for _, key := range p.key {
		if !has(key) {
			return connector.InvalidField(optionKey, "name columns that the sink gets", "the rows have no column %s", key)
		}
	}
	if p.operation != "" && !has(p.operation) {
		return connector.InvalidField(optionOperation, "name a column that the sink gets", "the rows have no column %s", p.operation)
	}
	return nil
}

// Plan implements connector.Connector.
func (d *database) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := locate(e)
	if err != nil {
		return connector.Facts{}, err
	}
	if err := p.checkValues(e); err != nil {
		return connector.Facts{}, err
	}
	facts := system.Facts(e, &p.Place)
	facts.Options[optionSSLMode], facts.Once, facts.Refuses, facts.Name = p.sslmode, e.Sink, e.Sink, p.dataset()
	if facts.ParsesText = e.Sink && e.Follow; e.Follow && !e.Sink {
		facts.Format, facts.Operation = "jsonl", opColumn
	}
	return facts, nil
}

// dataset is the name by OpenLineage's rules, DATABASE.SCHEMA.TABLE. A query has the name of its database.
func (p *place) dataset() string {
	switch {
	case p.Table == "":
		return p.Database
	case strings.Contains(p.Table, "."):
		return p.Database + "." + p.Table
	}
	return p.Database + ".public." + p.Table
}
