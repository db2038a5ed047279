package pgcatalog

import (
	"maps"
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/types"
)

// A function here may serve a relation of each system schema, and then sets the columns of both.

const (
	// namesRelation holds what the functions need to know about a class or a schema.
	namesRelation = "pg_catalog.runink_names"

	defaultCollationOID = 100
	pageSize            = 8192
)

func oneRow(*Catalog) []row { return []row{{}} }

func (c *Catalog) databaseRows() []row {
	return []row{{"oid": oidOf(c.Database), "datname": c.Database}}
}

func (c *Catalog) roleRows() []row {
	rows := []row{{"oid": int64(ownerOID), "rolname": c.Database}}
	if c.User != c.Database {
		rows = append(rows, row{"oid": int64(userOID), "rolname": c.User})
	}
	return rows
}

func (c *Catalog) settingRows() (rows []row) {
	for name, value := range mapsx.Sorted(c.Settings) {
		rows = append(rows, row{"name": name, "setting": value})
	}
	return rows
}

func (c *Catalog) namespaceRows() (rows []row) {
	for _, name := range c.schemas() {
		rows = append(rows, row{"oid": schemaOID(name), "nspname": name, "catalog_name": c.Database, "schema_name": name, "schema_owner": c.Database})
	}
	return rows
}

func (c *Catalog) classRows() (rows []row) {
	for _, t := range c.classes {
		kind := "r"
		if t.View != "" {
			kind = "v"
		}
		rows = append(rows, row{
			"oid": t.oid, "relname": t.name, "relnamespace": schemaOID(t.schema), "relkind": kind,
			"relpages": (t.Bytes + pageSize - 1) / pageSize, "reltuples": float64(float32(t.Rows)), "relnatts": int64(len(t.Columns)),
		})
	}
	return rows
}

func (c *Catalog) tableRows() (rows []row) {
	for _, t := range c.classes {
		r := row{
			"schemaname": t.schema, "tablename": t.name, "tableowner": c.Database,
			"table_catalog": c.Database, "table_schema": t.schema, "table_name": t.name, "table_type": "BASE TABLE",
		}
		if t.View != "" {
			maps.Copy(r, row{"table_type": "VIEW", "viewname": t.name, "viewowner": c.Database, "definition": t.View, "view_definition": t.View})
		}
		rows = append(rows, r)
	}
	return rows
}

func (c *Catalog) baseTableRows() []row {
	return slices.DeleteFunc(c.tableRows(), func(r row) bool { return r["table_type"] == "VIEW" })
}

func (c *Catalog) viewRows() []row {
	return slices.DeleteFunc(c.tableRows(), func(r row) bool { return r["table_type"] != "VIEW" })
}

func (c *Catalog) nameRows() (rows []row) {
	visible := c.visibleClasses()
	for _, t := range c.classes {
		r := row{"oid": t.oid, "name": t.schema + "." + t.name, "bytes": t.Bytes}
		if visible[t.name] == t.oid {
			r["name"] = t.name
			r["is_visible"] = true
		}
		rows = append(rows, r)
	}
	return rows
}

func (c *Catalog) attributeRows() (rows []row) {
	for _, t := range c.classes {
		for i, column := range t.Columns {
			typ := TypeOf(column.Type)
			r := row{
				"attrelid": t.oid, "attname": column.Name, "attnum": int64(i + 1), "atttypid": int64(typ.OID), "attlen": int64(typ.Size),
				"atttypmod": int64(Modifier(column.Type)), "attstorage": typ.storage(), "attcollation": typ.collation(),
			}
			if typ.Element != 0 {
				r["attndims"] = int64(1)
			}
			rows = append(rows, r)
		}
	}
	return rows
}

func (c *Catalog) columnRows() (rows []row) {
	for _, t := range c.classes {
		for i, column := range t.Columns {
			r := precisionOf(column.Type)
			maps.Copy(r, row{
				"table_catalog": c.Database, "table_schema": t.schema, "table_name": t.name, "udt_catalog": c.Database,
				"column_name": column.Name, "ordinal_position": int64(i + 1),
			})
			rows = append(rows, r)
		}
	}
	return rows
}

// precisionOf returns the columns of information_schema.columns that describe a type.
func precisionOf(t types.Type) row {
	const singleBits, doubleBits = 24, 53
	typ := TypeOf(t)
	r := row{"data_type": typ.SQLName, "udt_name": typ.Name}
	number := func(radix int64, precision, scale types.Value) {
		maps.Copy(r, row{"numeric_precision_radix": radix, "numeric_precision": precision, "numeric_scale": scale})
	}
	switch typ.Name {
	case "int2", "int4", "int8":
		number(2, int64(typ.Size)*8, int64(0))
	case "float4":
		number(2, int64(singleBits), nil)
	case "float8":
		number(2, int64(doubleBits), nil)
	case "numeric":
		if number(10, nil, nil); Modifier(t) >= 0 {
			number(10, int64(t.Digits), int64(t.Scale))
		}
	case "date":
		r["datetime_precision"] = int64(0)
	case "time", "timestamp", "timestamptz", "interval":
		r["datetime_precision"] = int64(types.Timestamp.Scale)
	}
	if typ.Element != 0 {
		r["data_type"] = "ARRAY"
	}
	return r
}

func typeRows(*Catalog) (rows []row) {
	for _, t := range allTypes() {
		r := row{
			"oid": int64(t.OID), "typname": t.Name, "typlen": int64(t.Size), "typcategory": t.category, "typelem": int64(t.Element),
			"typarray": int64(t.Array), "typstorage": t.storage(), "typcollation": t.collation(),
		}
		for _, c := range conversions {
			r[c[0]] = oidOf(t.prefix + c[1])
		}
		rows = append(rows, r)
	}
	return rows
}
