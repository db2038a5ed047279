package compile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// TableNames implements sql.Catalog.
func (x *expansion) TableNames() []string {
	return slices.Concat(x.ownTableNames(), x.s.managedTables.names(x.s.herd))
}

// ownTableNames returns the names of the files of a Query, or else of the streams above the step.
func (x *expansion) ownTableNames() []string {
	if x.s.query != nil {
		return x.s.query.TableNames
	}
	return x.s.streamsAbove(x.b)
}

// Table implements sql.Catalog.
func (x *expansion) Table(name string, at int) (found *logical.Table, _ error) {
	defer func() { x.uses = append(x.uses, tableUse{at, found}) }()
	if alias := x.aliasNamed(name); alias != nil {
		return x.aliasedTable(alias, at)
	}
	return x.tableNamed(name, at)
}

// tableNamed lets files and streams take precedence over managed tables, so that a new table changes no query.
func (x *expansion) tableNamed(name string, at int) (*logical.Table, error) {
	if t, err := x.ownTable(name, at); t != nil || err != nil {
		return t, err
	}
	uri, err := x.managedTableNamed(name, at)
	if uri == "" {
		return nil, err
	}
	return x.Read(uri, nil, at)
}

func (x *expansion) ownTable(name string, at int) (*logical.Table, error) {
	if q := x.s.query; q != nil {
		uri := q.Table(name)
		if uri == "" {
			return nil, nil
		}
		if !strings.Contains(uri, "://") {
			x.warnOfHiddenTable(name, at, uri)
		}
		return x.Read(uri, nil, at)
	}
	block, port, hasPort := strings.Cut(name, ".")
	known := x.ownTableNames()
	i := slices.Index(known, block)
	if i < 0 {
		i = slices.IndexFunc(known, func(other string) bool { return strings.EqualFold(other, block) })
	}
	if i < 0 {
		return nil, nil
	}
	if hasPort && !slices.Contains(plan.Ports, port) { // The stream may only share its name with the schema of a table.
		if uri, err := x.managedTableNamed(name, at); uri != "" || err != nil {
			return nil, err
		}
	}
	x.warnOfHiddenTable(name, at, "stream "+known[i])
	if name = known[i]; hasPort {
		name += "." + port
	}
	return x.table(name, x.s.resolveStream(x.b, lang.Value{Text: name, Pos: x.pos(at)}))
}

// Read implements sql.Catalog.
func (x *expansion) Read(uri string, options []sql.Arg, at int) (found *logical.Table, _ error) {
	defer func() { x.uses = append(x.uses, tableUse{at, found}) }()
	uri = uriOf(uri)
	if len(options) == 0 {
		if t, err := x.definedTable(uri, at); t != nil || err != nil {
			return t, err
		}
	}
	for _, o := range options {
		if slices.Contains([]string{"name", "on_error", "follow"}, o.Key) {
			return nil, &sql.Error{Offset: at, Message: "read has no option " + o.Key, Hint: "declare a @source above the step instead"}
		}
	}
	key := fmt.Sprintf("%q %#v", uri, options)
	if t := x.tables[key]; t != nil {
		return t, nil
	}
	b := x.addSource(uri, options, at, "")
	t, err := x.table(b.Name, b.Output)
	if err != nil {
		return nil, err
	}
	x.tables[key], b.Estimate = t, func() float64 {
		rows, _ := t.Statistics.Rows()
		return rows
	}
	// Only a columnar file is cheaper to read again than to buffer. A database could also change between two reads.
	if f := formats.Find(b.Format); f != nil && f.Columns != nil && uri != "-" && (b.Connector == nil || b.WritesFiles || b.IsLocalTable() && x.s.Stream == nil) {
		t.Reopen = func() (string, error) {
			again := x.addSource(uri, options, at, b.Name)
			if again.Estimate = b.Estimate; again.OutSchema == nil {
				return "", errReported
			}
			return again.Name, nil
		}
	}
	return t, nil
}

func (x *expansion) addSource(uri string, options []sql.Arg, at int, reopens string) *graph.Block {
	head := x.head("source", uri, options, at)
	lang.CheckAnnotation(head, lang.InBlock, x.s.Diags)
	x.sources++
	b := x.insert(plan.KindSource, x.b.Name+"."+nameOfURI(uri, plan.KindSource)+"-"+strconv.Itoa(x.sources), head)
	b.Reopens = reopens
	x.s.parseURI(b, head.Args[0].Value)
	x.s.connectBlock(b, nil, new(int))
	return b
}

func (x *expansion) table(name string, st *graph.Stream) (*logical.Table, error) {
	if graph.SchemaOf(st) == nil {
		return nil, errReported
	}
	if x.tables[name] == nil {
		x.blocks[name] = st.Block
		x.tables[name] = &logical.Table{Stream: name, Fields: st.Schema.Fields, Statistics: x.s.statistics(st.Block), Unbounded: st.Block.IsStreaming()}
		x.tables[name].SampledShape = st.Block.SampledShape
		x.tables[name].Guesses = st.Block.GuessesAbout
		x.tables[name].Changes = st.IsChangelog() || cdc.CanBeTable(st.Block)
		if st.Block.IsStreaming() {
			x.tables[name].Operation, x.tables[name].HidesOperation = cdc.OperationOf(st.Block), cdc.HasUnreadOperation(st.Block)
		}
	}
	return x.tables[name], nil
}

// warnOfTextOrder warns if the query orders text that may have another type in its database. It changes the tables'
// shapes, so it must follow the translation.
func (x *expansion) warnOfTextOrder() {
	hasText := false
	for name, b := range x.blocks {
		t := x.tables[name]
		hasText = hasText || slices.ContainsFunc(t.Fields, func(f plan.Field) bool { return b.IsUnsampledDatabaseText(f.Name) })
		t.SampledShape = func(field string) string {
			if b.IsUnsampledDatabaseText(field) {
				return sql.Unordered
			}
			return b.SampledShape(field)
		}
	}
	if !hasText {
		return
	}
	if at, width, found := sql.FindOrdering(x.text, x); found {
		x.s.Diags.Add(lang.CodeSQL, x.pos(at), width, "this value is ordered as text, because its source's @contract hides its type in the database").Warn().
			WithHint("write x::text if it is text; a numeric, an interval or an enum has another order, so convert it first")
	}
}
