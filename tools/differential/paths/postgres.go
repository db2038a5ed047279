package paths

import (
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/servers"
)

var postgres = &store{
	name: "postgres",
	substitutes: map[string]string{
		"int8": "SMALLINT", "uint8": "SMALLINT", "uint16": "INTEGER", "uint32": "BIGINT", "uint64": "DECIMAL(20,0)", "int128": "DECIMAL(39,0)",
		"timestamp_ns": "", "map": "",
	},
	fits:  isRectangular,
	write: func(e *env, t table) (string, error) { return e.postgres().write(e, t) },
	sink: func(e *env, t *dataType) (string, error) {
		db := e.postgres()
		return fmt.Sprintf("@sink(%q, table=result)", db.uri), db.create(e, "result", t)
	},
	read: func(e *env, t *dataType) (table, error) {
		// As a text, JSON's null differs from SQL's.
		v := "to_json(v)::text"
		if !t.nested() {
			v = "v::text"
		}
		var array []byte
		query := "SELECT coalesce(json_agg(json_build_object('id', id, 'v', " + v + ")), '[]') FROM result"
		if err := e.postgres().conn.QueryRow(e.t.Context(), query).Scan(&array); err != nil {
			return table{}, err
		}
		cells, err := tableFromJSON(parseType("VARCHAR"), array)
		if err != nil {
			return table{}, err
		}
		return parseCells(t, cells.Rows)
	},
}

// postgresNumeric declares decimals without precision and scale.
var postgresNumeric = &store{
	name: "postgres-numeric", untyped: true, readOnly: true,
	expresses: func(t *dataType) bool { return t.is("decimal") },
	write: func(e *env, t table) (string, error) {
		return e.postgres().write(e, table{parseType("numeric"), t.Rows})
	},
}

func isRectangular(t *dataType, v *value) bool {
	if !t.is("list") || !t.part(0).is("list") {
		return true
	}
	return !slices.ContainsFunc(v.Parts, func(part *value) bool {
		return part == nil || len(part.Parts) == 0 || !slices.Equal(dimensions(t.part(0), part), dimensions(t.part(0), v.Parts[0]))
	})
}

func dimensions(t *dataType, v *value) []int {
	if !t.is("list") || v == nil || len(v.Parts) == 0 {
		return nil
	}
	return append(dimensions(t.part(0), v.Parts[0]), len(v.Parts))
}

type postgresServer struct {
	uri        string
	conn       *pgx.Conn
	composites map[string]string // names, by DuckDB type
}

func (e *env) startPostgres() *postgresServer {
	e.build("runink-connect-postgres")
	server := servers.StartPostgres(e.t)
	e.t.Setenv("PGPASSWORD", server.Password)
	e.t.Setenv("PGSSLMODE", "disable")
	uri := fmt.Sprintf("postgres://%s@%s/postgres", server.User, server.Address)
	conn, err := pgx.Connect(e.t.Context(), uri+"?timezone=UTC&default_query_exec_mode=simple_protocol")
	e.must(err)
	e.t.Cleanup(func() { e.must(conn.Close(e.lifetime)) })
	db := &postgresServer{uri, conn, map[string]string{}}
	e.must(db.exec(e, values.PostgresSetup))
	return db
}

func (db *postgresServer) exec(e *env, sql string) error {
	if _, err := db.conn.Exec(e.t.Context(), sql); err != nil {
		return fmt.Errorf("%w, in %.1000s", err, sql)
	}
	return nil
}

func (db *postgresServer) typeName(t *dataType) string {
	switch t.Kind {
	case "list":
		return db.typeName(t.part(0)) + "[]"
	case "struct":
		return db.composites[t.SQL]
	}
	return t.postgres
}

// declare creates the composite types within t.
func (db *postgresServer) declare(e *env, t *dataType) error {
	for _, child := range t.Children {
		if err := db.declare(e, child); err != nil {
			return err
		}
	}
	if !t.is("struct") || db.composites[t.SQL] != "" {
		return nil
	}
	var members []string
	for i, field := range t.Fields {
		members = append(members, field+" "+db.typeName(t.part(i)))
	}
	db.composites[t.SQL] = fmt.Sprint("composite", len(db.composites))
	return db.exec(e, fmt.Sprintf("CREATE TYPE %s AS (%s)", db.typeName(t), commas(members)))
}

func (db *postgresServer) literal(t *dataType, v *value) string {
	if v == nil {
		return "NULL::" + db.typeName(t)
	}
	var parts []string
	for i, part := range v.Parts {
		parts = append(parts, db.literal(t.part(i), part))
	}
	switch t.Kind {
	case "list":
		return "ARRAY[" + commas(parts) + "]::" + db.typeName(t)
	case "struct":
		return "ROW(" + commas(parts) + ")::" + db.typeName(t)
	}
	return duckdb.Quote(v.Text) + "::" + db.typeName(t)
}

func (db *postgresServer) create(e *env, name string, t *dataType) error {
	if err := db.declare(e, t); err != nil {
		return err
	}
	return db.exec(e, fmt.Sprintf("DROP TABLE IF EXISTS %[1]s; CREATE TABLE %[1]s (id bigint PRIMARY KEY, v %s)", name, db.typeName(t)))
}

func (db *postgresServer) insert(e *env, t table) error {
	rows := each(t.Rows, func(r row) string { return fmt.Sprintf("(%d, %s)", r.ID, db.literal(t.Type, r.V)) })
	return db.exec(e, "INSERT INTO input VALUES "+commas(rows))
}

func (db *postgresServer) write(e *env, t table) (string, error) {
	if err := db.create(e, "input", t.Type); err != nil {
		return "", err
	}
	return fmt.Sprintf("%q, table=input", db.uri), db.insert(e, t)
}
