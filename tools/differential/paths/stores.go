package paths

import (
	"fmt"
	"slices"
	"strings"
)

// tier says in which test a store or route takes part.
type tier int

const (
	brief       tier = iota
	withPyArrow      // brief, but not installed on every machine
	long
)

// store is a format or a system that holds a table. Its limits are those of the format or of the other program,
// never Runink's.
type store struct {
	name     string
	tier     tier
	file     bool // a local file, whose extension is the name
	untyped  bool // does not declare exact types
	readOnly bool // used only as a source

	// substitutes gives the nearest type for each name or kind that the store lacks, or "" if there is none.
	substitutes map[string]string
	// fits reports whether the store can hold a value, not counting its parts. It may be nil.
	fits func(*dataType, *value) bool
	// losesNull reports whether the store cannot hold a null of the type. It may be nil.
	losesNull func(*dataType) bool
	// expresses further limits the types of a source. It may be nil.
	expresses func(*dataType) bool

	// write stores the input, and returns the arguments of @source. It is nil if the store is only a sink.
	write func(*env, table) (string, error)
	// sink prepares for a result, and returns the blocks that write it. It is nil for a file.
	sink func(*env, *dataType) (string, error)
	// read returns the result. Only a store without types of its own uses the given type.
	read func(*env, *dataType) (table, error)
}

// stores begins with those that are paired with a store under test.
var stores = []*store{
	parquet, postgres, csv, delimited("tsv", "\t"), jsonLines, jsonArray, fixedWidth, xmlFile, workbook, avro,
	arrowStore("arrow", withPyArrow), arrowStore("arrows", long), pythonInput, postgresNumeric, mysql, iceberg, delta, kafka,
}

// byteCarriers are the connectors that only move files or messages, which one of the formats then decodes.
var byteCarriers = []string{"http", "nats", "push", "s3", "smb"}

// provides reports whether the store can be the source of a column.
func (s *store) provides(c column) bool {
	if c.spelled || c.undeclared {
		return s.file && s.untyped
	}
	stored := c.typ.replace(s.substitutes)
	return s.write != nil && stored != nil && stored.SQL == c.typ.SQL && (s.expresses == nil || s.expresses(c.typ))
}

// accepts reports whether the store can be the sink of a result.
func (s *store) accepts(t table) bool {
	return !s.readOnly && t.Type.replace(s.substitutes) != nil && !slices.ContainsFunc(t.Rows, func(r row) bool { return !s.holds(t.Type, r.V) })
}

func (s *store) holds(t *dataType, v *value) bool {
	if v == nil {
		return s.losesNull == nil || !s.losesNull(t)
	}
	for i, part := range v.Parts {
		if !s.holds(t.part(i), part) {
			return false
		}
	}
	return s.fits == nil || s.fits(t, v)
}

// lacking adds types that have no substitute.
func lacking(substitutes map[string]string, names ...string) map[string]string {
	for _, name := range names {
		substitutes[name] = ""
	}
	return substitutes
}

// signedOnly returns the substitutes of a store whose integers have 32 or 64 bits and a sign.
func signedOnly() map[string]string {
	return map[string]string{
		"int8": "INTEGER", "int16": "INTEGER", "uint8": "INTEGER", "uint16": "INTEGER", "uint32": "BIGINT", "uint64": "DECIMAL(20,0)", "int128": "",
		"enum": "VARCHAR", "json": "VARCHAR",
	}
}

func isFinite(t *dataType, v *value) bool {
	return !t.is("float") || !strings.HasSuffix(v.Text, "inf") && !strings.HasSuffix(v.Text, "nan")
}

func isFiniteTime(t *dataType, v *value) bool {
	return !t.is("date", "timestamp") || !strings.HasSuffix(v.Text, "infinity")
}

// finiteTimes limits the values of a case.
var finiteTimes = &store{fits: isFiniteTime}

// fitsPython is for the stores whose other program holds times as Python's objects.
func fitsPython(t *dataType, v *value) bool { return isWithinDay(t, v) && isFiniteTime(t, v) }

func isWithinDay(t *dataType, v *value) bool { return !t.is("time") || v.Text != "24:00:00" }

func hasWholeMilliseconds(v *value) bool {
	_, fraction, _ := strings.Cut(v.Text, ".")
	return len(fraction) <= 3
}

// fitsParquet also applies to Avro. DuckDB writes only intervals of whole milliseconds without a negative part.
func fitsParquet(t *dataType, v *value) bool {
	if t.is("interval") {
		return !strings.Contains(v.Text, "-") && hasWholeMilliseconds(v)
	}
	return isWithinDay(t, v)
}

var parquet = &store{
	name: "parquet", file: true,
	substitutes: map[string]string{"int128": "", "enum": "VARCHAR"},
	fits:        fitsParquet,
	write: func(e *env, t table) (string, error) {
		return `"file://in.parquet"`, e.writeParquet("in.parquet", t)
	},
	read: func(e *env, _ *dataType) (table, error) { return e.db.table("FROM 'out.parquet'") },
}

func (e *env) writeParquet(name string, t table) error {
	_, err := e.db.Query(fmt.Sprintf("COPY (%s) TO '%s' %s", selectRows(t), name, parquetOptions(t.Type)))
	return err
}

// parquetOptions avoids dictionaries where equal values can differ, because DuckDB merges 0 and -0 in them.
func parquetOptions(t *dataType) string {
	if t.has("float", "interval") {
		return "(DICTIONARY_SIZE_LIMIT 0)"
	}
	return ""
}
