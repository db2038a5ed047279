package connector

import "context"

// Relational is a Source that can read the data of other datasets, as a view does. Runink uses it to apply their PII
// marks to the source. It asks only the connectors for postgres:// and mysql://, whose SQL it can trace.
type Relational interface {
	Source
	// Relations returns the source's table or query, followed by the relations that it reads, directly or not. It may
	// omit those of which it knows only the name. It is called when a bundle is built, without a call to Splits.
	Relations(ctx context.Context, e Endpoint) ([]Relation, error)
}

// Relation is a table, a view or the query of a source. All names of relations have the form of Facts.Name.
type Relation struct {
	Name    string   `json:"name,omitempty"` // empty for the query of a source
	Columns []string `json:"columns,omitempty"`
	Query   string   `json:"query,omitempty"` // empty for a table
	// Reads holds the relations that Query names, each with the columns that Query may use.
	Reads map[string][]string `json:"reads,omitempty"`
	// SharesRows lists the other tables that have some of a table's rows, such as its partitions and its parent.
	SharesRows []string `json:"shares_rows,omitempty"`
}

// Origin says which columns of a source may hold values of other datasets in its namespace.
type Origin struct {
	Names []string `json:"names"` // like Facts.Name
	// Columns holds, for each column of those datasets, the source's columns that derive from it. None means all.
	Columns map[string][]string `json:"columns"`
}
