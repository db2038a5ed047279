// Package pgcatalog presents a herd's tables as PostgreSQL 15 would: its types, the relations of pg_catalog and
// information_schema, and the functions that read them.
//
// The relations are ordinary rows and the functions are ordinary SQL, so any query over them works. The package never
// examines the text of a query, and does no I/O.
package pgcatalog

import (
	"hash/fnv"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
)

// Session holds what the catalog shows of a connection.
type Session struct {
	Database, User string
	ProcessID      uint32
	SearchPath     []string
	Settings       map[string]string // by name in lower case
}

// Table is a managed table.
type Table struct {
	Name        string // TABLE or SCHEMA.TABLE
	Rows, Bytes int64
	Columns     []types.Member
	View        string // the query of a view, or ""
}

// Catalog is the catalog of one statement. It is not safe for concurrent use.
type Catalog struct {
	Session
	// Tables lists the herd's tables, sorted by name. It is called at most once, and only if the statement needs the list.
	Tables func() ([]Table, error)

	classes     []class
	hasFunction map[string]bool
}

// class is a managed table or a system relation.
type class struct {
	Table
	oid          int64
	schema, name string
}

const (
	systemSchema      = "pg_catalog"
	informationSchema = "information_schema"
	defaultSchema     = "public"

	ownerOID     = 10 // The herd owns everything.
	userOID      = 11
	firstUserOID = 16384
)

// split returns the schema and the name within it.
func split(qualified string) (schema, name string) {
	if schema, name, found := strings.Cut(qualified, "."); found {
		return schema, name
	}
	return defaultSchema, qualified
}

func isSystemSchema(schema string) bool { return schema == systemSchema || schema == informationSchema }

// Candidates returns the tables that a path can refer to, in the order of the search. If it refers to a system relation,
// that is the only one.
func (s *Session) Candidates(path []string) (names []string, isSystem bool) {
	if len(path) == 3 && path[0] == s.Database {
		path = path[1:]
	}
	schemas := append([]string{systemSchema}, s.SearchPath...)
	if len(path) > 1 {
		schemas = []string{strings.Join(path[:len(path)-1], ".")}
	}
	for _, schema := range schemas {
		name, err := plan.ParseTableName(schema + "." + path[len(path)-1])
		if err != nil {
			continue
		}
		if findRelation(name) != nil {
			return []string{name}, true
		}
		if schema, _ := split(name); !isSystemSchema(schema) {
			names = append(names, name)
		}
	}
	return names, false
}

// load lists the classes.
func (c *Catalog) load() error {
	if c.classes != nil {
		return nil
	}
	tables, err := c.Tables()
	if err != nil {
		return err
	}
	taken := map[int64]bool{}
	add := func(t Table) {
		schema, name := split(t.Name)
		oid := oidOf(t.Name)
		for taken[oid] {
			oid++
		}
		taken[oid] = true
		c.classes = append(c.classes, class{t, oid, schema, name})
	}
	for _, r := range relations() {
		add(Table{Name: r.name, Columns: r.members()})
	}
	for _, t := range tables {
		if schema, _ := split(t.Name); !isSystemSchema(schema) {
			add(t)
		}
	}
	return nil
}

// oidOf derives an identifier from a name, so that it is the same in each statement. Clients keep it in 31 bits.
func oidOf(name string) int64 {
	h := fnv.New32a()
	h.Write([]byte(name))
	return firstUserOID + int64(h.Sum32()>>2)
}

func schemaOID(schema string) int64 {
	switch schema {
	case systemSchema:
		return 11
	case defaultSchema:
		return 2200
	}
	return oidOf(schema + ".")
}

// schemas returns the sorted names of the schemas. A schema exists while it has a table.
func (c *Catalog) schemas() []string {
	names := []string{defaultSchema}
	for _, t := range c.classes {
		names = append(names, t.schema)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *Catalog) existingSearchPath() []string {
	all := c.schemas()
	return slicesx.Filter(c.SearchPath, func(schema string) bool { return slices.Contains(all, schema) })
}

// visibleClasses returns the identifier of the class that each unqualified name refers to.
func (c *Catalog) visibleClasses() map[string]int64 {
	visible := map[string]int64{}
	for _, schema := range slices.Backward(append([]string{systemSchema}, c.SearchPath...)) {
		for _, t := range c.classes {
			if t.schema == schema {
				visible[t.name] = t.oid
			}
		}
	}
	return visible
}

// findClass returns the identifier for a name in SQL's syntax, or 0.
func (c *Catalog) findClass(text string) int64 {
	candidates, _ := c.Candidates(strings.Split(strings.ReplaceAll(text, `"`, ""), "."))
	for _, name := range candidates {
		if i := slices.IndexFunc(c.classes, func(t class) bool { return t.Name == name }); i >= 0 {
			return c.classes[i].oid
		}
	}
	return 0
}
