package lang

// The values of @dialect. A dialect decides the result of SQL that the two databases evaluate differently.
const (
	DialectDuckDB   = "duckdb"
	DialectPostgres = "postgres"
)

// Dialects returns all dialects. The first is the default.
func Dialects() []string { return []string{DialectDuckDB, DialectPostgres} }
