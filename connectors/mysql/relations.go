package mysql

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/runink/runink/sdk/connector"
)

// Relations implements connector.Relational. A partition has no table name of its own, so only views matter.
func (database) Relations(ctx context.Context, e connector.Endpoint) ([]connector.Relation, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	c, err := p.open(ctx, e.Auth)
	if err != nil {
		return nil, err
	}
	defer c.disconnect()
	w := &viewWalker{connection: c, seen: map[tableName]bool{}}
	if p.Table != "" {
		err = w.addView(ctx, p.tableName())
	} else {
		err = w.addQuery(ctx, connector.Relation{Query: p.Query}, p.fromClause(), p.Database)
	}
	return w.relations, explain(err, "inspect %s", p.SourceName())
}

type viewWalker struct {
	*connection
	seen      map[tableName]bool
	relations []connector.Relation
}

// addView does nothing if name is not a view.
func (w *viewWalker) addView(ctx context.Context, name tableName) error {
	if w.seen[name] {
		return nil
	}
	w.seen[name] = true
	definition, err := w.queryStrings(ctx, "SELECT view_definition FROM information_schema.views WHERE "+name.condition())
	if err != nil || len(definition) == 0 {
		return err
	}
	if definition[0] == "" {
		fmt.Fprintf(os.Stderr, "warning: PII marks do not pass through view %s, because this user lacks the SHOW VIEW privilege\n", name)
		return nil
	}
	return w.addQuery(ctx, connector.Relation{Name: name.String(), Query: definition[0]}, name.quoted(), name.Database)
}

// addQuery completes r, which from selects, and adds the views that it reads.
//
// MariaDB does not list what a view uses, and the user may be unable to see those tables. But the server qualifies all
// columns in a definition, so each name after a dot may be a column of any of its tables.
func (w *viewWalker) addQuery(ctx context.Context, r connector.Relation, from, database string) error {
	columns, err := w.columns(ctx, from)
	if err != nil {
		return err
	}
	for _, c := range columns {
		r.Columns = append(r.Columns, c.name)
	}
	r.Reads = map[string][]string{}
	w.relations = append(w.relations, r)
	isView, all := r.Name != "", tokenize(r.Query, true)
	var used []string
	for i := 1; i < len(all); i++ {
		if all[i-1].is(".") && all[i].quoted && !slices.Contains(used, all[i].text) {
			used = append(used, all[i].text)
		}
	}
	for i, t := range all {
		if !t.is("from", "join", "straight_join", "table") && (isView || !t.is(",")) { // The server prints "a, b" as a join.
			continue
		}
		rest := all[i+1:]
		for len(rest) > 0 && rest[0].is("(") {
			rest.pop()
		}
		table := rest.tableName(database)
		if err := w.addView(ctx, table); err != nil {
			return err
		}
		if isView {
			r.Reads[table.String()] = used
		} else if n := slices.IndexFunc(w.relations, func(v connector.Relation) bool { return v.Name == table.String() }); n >= 0 {
			r.Reads[table.String()] = w.relations[n].Columns // The catalog finds the plain tables of a query itself.
		}
	}
	return nil
}
