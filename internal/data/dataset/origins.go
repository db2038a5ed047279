package dataset

import (
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// The control plane has no connection to a database, so the client traces a source through views and partitions when it
// builds the bundle. The plan keeps only the result, because the definition of a view may contain a key or a password.

// IsSQLDatabase reports whether a URI belongs to a server whose table names and queries the catalog understands.
func IsSQLDatabase(uri string) bool {
	return plan.Scheme(uri) == "postgres" || plan.Scheme(uri) == "mysql"
}

type relationColumn struct{ relation, column string }

// TraceOrigins returns the origins of the first of the relations. There are none if it involves only plain tables,
// which ReadURIs finds.
func TraceOrigins(relations []connector.Relation) (origins []connector.Origin) {
	if !slices.ContainsFunc(relations, func(r connector.Relation) bool { return r.Name != "" && r.Query != "" || len(r.SharesRows) > 0 }) {
		return nil
	}
	inputs, sharesRows := map[relationColumn][]relationColumn{}, map[string][]string{}
	for _, r := range relations {
		addInputs(inputs, r)
		sharesRows[r.Name] = r.SharesRows
	}
	source, derived := relations[0], map[string]map[string][]string{}
	for _, output := range source.Columns {
		seen := map[relationColumn]bool{}
		for queue := []relationColumn{{source.Name, plan.FoldName(output)}}; len(queue) > 0; queue = queue[1:] {
			if c := queue[0]; !seen[c] {
				mapsx.Inner(derived, c.relation)[c.column] = append(derived[c.relation][c.column], output)
				seen[c], queue = true, append(queue, inputs[c]...)
			}
		}
	}
	delete(derived, "")
	for _, name := range slices.Sorted(maps.Keys(derived)) {
		const maxListed = 32 // A wide view that hides its origins would make the plan quadratic in size.
		for column, outputs := range derived[name] {
			if len(outputs) > maxListed {
				derived[name][column] = nil
			}
		}
		origins = append(origins, connector.Origin{Names: append([]string{name}, sharesRows[name]...), Columns: derived[name]})
	}
	return origins
}

// addInputs records the columns from which a view or query computes each of its own.
func addInputs(inputs map[relationColumn][]relationColumn, r connector.Relation) {
	q, outputs := outlineOf(r.Query), make([]string, len(r.Columns))
	for i, column := range r.Columns {
		outputs[i] = plan.FoldName(column)
		// A server may keep the names of CREATE VIEW v (a, b) outside the query.
		q.opaque = q.opaque || r.Name != "" && !slices.ContainsFunc(q.items, func(item selectItem) bool { return item.position == i && item.name() == outputs[i] })
	}
	unqualified := func(name string) string { return plan.FoldName(name[strings.LastIndex(name, ".")+1:]) }
	for table, columns := range r.Reads {
		q.otherTables = map[string]bool{}
		for other := range r.Reads {
			q.otherTables[unqualified(other)] = unqualified(other) != unqualified(table)
		}
		for _, column := range columns {
			from := relationColumn{table, plan.FoldName(column)}
			derives := q.follow(from.column)
			for _, output := range outputs {
				if to := (relationColumn{r.Name, output}); derives(output) {
					inputs[to] = append(inputs[to], from)
				}
			}
		}
	}
}

// IsTraced reports whether the server has told what a database source reads, when the bundle was built.
func (p Port) IsTraced() bool {
	usage, err := connector.UsageOf(p.Block.Connector.Options)
	return err == nil && (usage.IsTraced || len(usage.Origins) > 0)
}

// AddedColumns returns the name of the column in which a source collects the columns that its table gets later, or "".
func (p Port) AddedColumns() string { return p.Block.Connector.Options["added_columns"] }

// OriginMarks returns the marks that a source gets from its origins. personal returns the PII columns of datasets.
func (p Port) OriginMarks(personal func(uris []string) ([]plan.Field, error)) (marks []plan.Field, err error) {
	if !IsSQLDatabase(p.URI) || p.Block.Connector == nil {
		return nil, nil
	}
	// The source's connector reports a malformed option and reads no rows. An error here would stop the catalog's ingestion.
	usage, _ := connector.UsageOf(p.Block.Connector.Options)
	for _, origin := range usage.Origins {
		var uris []string
		for _, name := range origin.Names {
			uris = append(uris, URI(p.Block.Connector.Namespace, name))
		}
		columns, err := personal(uris)
		if err != nil {
			return nil, err
		}
		for _, mark := range columns {
			for column, outputs := range origin.Columns {
				if sameName(column, mark.Name) {
					marks = append(marks, p.inherit(mark, outputs)...)
				}
			}
		}
	}
	return marks, nil
}

// inherit returns a mark for each of the given columns of the source, or for all if there are none.
func (p Port) inherit(mark plan.Field, outputs []string) (marks []plan.Field) {
	for _, f := range p.Schema.Fields {
		if len(outputs) == 0 || slices.ContainsFunc(outputs, func(output string) bool { return sameName(output, f.Name) }) {
			kind := DerivedPII
			if sameName(f.Name, mark.Name) {
				kind = mark.PII
			}
			marks = append(marks, plan.Field{Name: f.Name, PII: kind, Mask: mark.Mask})
		}
	}
	return marks
}

func sameName(a, b string) bool { return plan.NormalizeName(a) == plan.NormalizeName(b) }
