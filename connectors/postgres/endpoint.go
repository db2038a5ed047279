package postgres

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Options of @source and @sink, in addition to those that all databases support.
const (
	optionMode    = "mode"
	optionKey     = "key"
	optionTime    = "time"
	optionSSLMode = "sslmode"
	// optionOperation names the column that marks the rows to delete.
	optionOperation = "operation"
	// optionKeepRows makes a followed source use the row store even if the log has complete rows.
	optionKeepRows = "keep_rows"
	// optionRound lets a copy round values to the types of its columns.
	optionRound = "round"
	// optionAddedColumns names the column that carries the columns that a followed table gains.
	optionAddedColumns = "added_columns"
	// optionConnections limits how many tasks read a table at the same time.
	optionConnections = "connections"
)

// Sink modes, which determine what happens to the table's existing rows.
const (
	modeAppend  = "append"
	modeReplace = "replace"
	modeUpsert  = "upsert"
	// modeOverwrite replaces the rows in connector.Endpoint.Range.
	modeOverwrite = "overwrite"
)

// Row operations. These are the values of the op column of a change data capture source, and of the column named by
// operation=.
const (
	opInsert = "insert"
	opUpdate = "update"
	opDelete = "delete"
	// opTruncate deletes all rows. The other columns of its row are ignored.
	opTruncate = "truncate"
)

var serverKind = sqldb.ServerKind{Name: "PostgreSQL", Scheme: "postgres", HostVariable: "PGHOST", DatabaseVariable: "PGDATABASE", Dialect: dialect}

// parsedEndpoint holds an endpoint's location and options.
type parsedEndpoint struct {
	sqldb.Location
	sslmode   string
	mode      string // sinks only
	key       []string
	operation string
	timeRange *connector.TimeRange
	ownership *connector.Ownership
	replaces  bool // see connector.Endpoint

	connections  int
	keepRows     bool
	addedColumns string
	declared     map[string]string // see connector.Usage
	copied       []connector.Column
	rounds       bool
	textChecks   []connector.TextCheck
}

// parseEndpoint parses an endpoint. Missing values come from the environment variables that psql reads.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	options := []string{optionSSLMode, optionKeepRows, optionAddedColumns, optionConnections}
	if e.Sink {
		options = []string{optionMode, optionTime, optionKey, optionOperation, optionSSLMode, optionAddedColumns, optionRound}
	}
	defaults := sqldb.Location{Host: os.Getenv("PGHOST"), Port: cmp.Or(os.Getenv("PGPORT"), "5432"), Database: os.Getenv("PGDATABASE")}
	location, err := serverKind.ParseEndpoint(e, defaults, options...)
	if err != nil {
		return parsedEndpoint{}, err
	}
	o, defaultMode := e.Options, "prefer"
	if trust.NeedsTLS(location.Host) {
		defaultMode = "verify-full"
	}
	p := parsedEndpoint{Location: location, sslmode: cmp.Or(o[optionSSLMode], os.Getenv("PGSSLMODE"), defaultMode), mode: o[optionMode], operation: o[optionOperation], timeRange: e.Range}
	p.declared, p.copied, p.textChecks = e.Usage.Declared, e.Usage.Copied, e.Usage.TextChecks
	p.ownership, p.replaces = e.Ownership, e.Replaces
	if o[optionKey] != "" {
		p.key = strings.Split(o[optionKey], ",")
	}
	modes := []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}
	if !slices.Contains(modes, p.sslmode) {
		return parsedEndpoint{}, connector.InvalidField(optionSSLMode, "use one of "+strings.Join(modes, ", "), "invalid sslmode %q", p.sslmode)
	}
	if err := p.parseCaptureOptions(e); err != nil {
		return parsedEndpoint{}, err
	}
	if !e.Sink {
		if err := p.parseConnections(e); err != nil {
			return parsedEndpoint{}, err
		}
		return p, p.checkFollow(e.Follow)
	}
	if err := p.checkMode(e.Follow); err != nil {
		return parsedEndpoint{}, err
	}
	return p, cmp.Or(e.CheckColumns(optionKey, p.key...), e.CheckColumns(optionOperation, p.operation), e.CheckColumns(optionAddedColumns, p.addedColumns))
}

// defaultConnections is far below max_connections, whose default is 100.
const defaultConnections = 8

func (p *parsedEndpoint) parseConnections(e connector.Endpoint) error {
	text, given := e.Options[optionConnections]
	n, err := strconv.Atoi(text)
	switch {
	case !given:
		p.connections = defaultConnections
	case err != nil || n < 1:
		return connector.InvalidField(optionConnections, "use a whole number from 1", "invalid connections %q", text)
	case p.Table == "" || e.Follow || e.Resume:
		return connector.InvalidField(optionConnections, "remove connections=", "connections= applies only to a source that reads a whole table once")
	default:
		p.connections = n
	}
	return nil
}

func (p *parsedEndpoint) parseCaptureOptions(e connector.Endpoint) error {
	keepRows := cmp.Or(e.Options[optionKeepRows], "false")
	p.keepRows, p.addedColumns = keepRows == "true", e.Options[optionAddedColumns]
	round := cmp.Or(e.Options[optionRound], "false")
	p.rounds = round == "true"
	switch {
	case !p.rounds && round != "false":
		return connector.InvalidField(optionRound, "use true or false", "invalid round %q", round)
	case !p.keepRows && keepRows != "false":
		return connector.InvalidField(optionKeepRows, "use true or false", "invalid keep_rows %q", keepRows)
	case p.addedColumns == "":
	case !e.Sink && !e.Follow:
		return connector.InvalidField(optionAddedColumns, "set follow=true, or remove added_columns=", "added_columns= requires follow=true")
	case e.Sink && p.mode != modeUpsert:
		return connector.InvalidField(optionAddedColumns, "set mode=upsert and key=, or remove added_columns=", "added_columns= requires mode=upsert")
	case p.addedColumns == cmp.Or(p.operation, cdcrow.OpColumn) || slices.Contains(p.key, p.addedColumns):
		return connector.InvalidField(optionAddedColumns, "choose another name", "column %s already holds the operation or a key", p.addedColumns)
	}
	return nil
}

func (p *parsedEndpoint) checkFollow(follow bool) error {
	switch {
	case follow && p.Query != "":
		return connector.InvalidField(sqldb.OptionQuery, "use table=, and filter the rows in a step", "follow=true captures the changes of a table and cannot be used with a query")
	case follow && p.CursorColumn != "":
		return connector.InvalidField(sqldb.OptionCursorColumn, "remove growing=", "follow=true captures the changes of a table and does not use a cursor column")
	}
	return nil
}

func (p *parsedEndpoint) checkMode(follow bool) error {
	switch p.mode {
	case "":
		p.mode = modeAppend
	case modeAppend, modeReplace, modeUpsert, modeOverwrite:
	default:
		return connector.InvalidField(optionMode, "use append, replace, overwrite or upsert", "invalid mode %q", p.mode)
	}
	switch {
	case p.mode == modeUpsert && (len(p.key) == 0 || slices.Contains(p.key, "")):
		return connector.InvalidField(optionMode, "set key= to the columns that identify a row", "mode=upsert requires a key")
	case p.mode != modeUpsert && len(p.key) > 0:
		return connector.InvalidField(optionKey, "set mode=upsert, or remove key=", "key= requires mode=upsert")
	case p.mode != modeUpsert && p.operation != "":
		return connector.InvalidField(optionOperation, "set mode=upsert and key=, or remove operation=", "operation= requires mode=upsert")
	case slices.Contains(p.key, p.operation) && p.operation != "":
		return connector.InvalidField(optionOperation, "remove it from key=", "column %s holds the operation and is not written to the table", p.operation)
	case p.deletesRows() && follow:
		return connector.InvalidField(optionMode, "use mode=append, or mode=upsert with key=", "mode=%s needs the complete set of rows, but this sink's input is unbounded", p.mode)
	}
	return nil
}

func (p *parsedEndpoint) deletesRows() bool { return p.mode == modeReplace || p.mode == modeOverwrite }

func (p *parsedEndpoint) isOperationColumn(c connector.Column) bool {
	return p.operation != "" && c.Name == p.operation
}

// Plan implements connector.Connector. A sink is exactly-once (Facts.Once) and may reject individual rows
// (Facts.Refuses).
func (d *database) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	if err := sqldb.RejectParameters(e); err != nil {
		return connector.Facts{}, err
	}
	facts := serverKind.Facts(e, &p.Location)
	facts.Options[optionSSLMode], facts.Once, facts.Refuses, facts.Name = p.sslmode, e.Sink, e.Sink, p.dataset()
	if e.Sink && e.Follow {
		facts.SinkGroup = p.sinkGroup()
	}
	facts.ParsesText, facts.Truncates, facts.TimeRanges = e.Sink, p.operation != "", true
	if e.Follow && !e.Sink {
		facts.Format, facts.Operation = "jsonl", cdcrow.OpColumn
		facts.Keyed, facts.Log, facts.Login = true, p.Address()+"/"+p.Database, p.User+" "+p.sslmode
	}
	return facts, nil
}

// sinkGroup returns a string that is equal for the endpoints that can share a connection, given the same secret.
func (p *parsedEndpoint) sinkGroup() string {
	return p.User + "@" + p.Address() + "/" + p.Database + "?sslmode=" + p.sslmode
}

// dataset returns the OpenLineage dataset name, DATABASE.SCHEMA.TABLE. For a query, it is the database name.
func (p *parsedEndpoint) dataset() string {
	switch {
	case p.Table == "":
		return p.Database
	case strings.Contains(p.Table, "."):
		return p.Database + "." + p.Table
	}
	return p.Database + ".public." + p.Table
}
