package differential

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// storage is a column type in an input file.
type storage struct {
	name, duckdb string
	contract     string // contract type for CSV and JSON lines; empty if only Parquet supports the type
	valueType
	commonValues, edgeValues []string
}

var (
	counts = []string{"0", "1", "2", "3", "7", "100"}
	signed = append([]string{"-1", "-3"}, counts...)
	halves = []string{"0", "1", "1.5", "-2.5", "0.25", "2", "100"}
	// Parquet can store these floats, but text files cannot.
	notFinite = []string{"nan", "nan", "nan", "nan", "inf", "-inf"}
)

var storages = []storage{
	{"int64", "BIGINT", "integer", valueType{kind: integer}, signed, []string{
		"9223372036854775807", "-9223372036854775808", "9223372036854775806", "4294967296", "-2147483649", "3037000500", "9007199254740993", "256",
	}},
	{"int32", "INTEGER", "", valueType{kind: integer}, signed, []string{"2147483647", "-2147483648", "65536"}},
	{"int8", "TINYINT", "", valueType{kind: integer}, signed, []string{"127", "-128"}},
	{"uint16", "USMALLINT", "", valueType{kind: integer}, counts, []string{"65535", "32768"}},
	{"uint32", "UINTEGER", "", valueType{kind: integer}, counts, []string{"4294967295", "2147483648"}},
	{"uint64", "UBIGINT", "", valueType{kind: integer}, counts, []string{"9223372036854775807"}},
	{"float64", "DOUBLE", "number", valueType{kind: float}, append([]string{"0.1", "2.675", "0", "-0.0", "-0.0", "nan"}, halves...), append([]string{
		"-0.0", "1.7976931348623157e308", "-1e300", "5e-324", "1e-7", "9007199254740992", "9223372036854775808", "0.49999999999999994",
	}, notFinite...)},
	{"float32", "FLOAT", "", valueType{kind: float}, append([]string{"0.1"}, halves...), append([]string{"-0.0", "3.4e38", "16777216"}, notFinite...)},
	{"decimal(2)", "DECIMAL(18,2)", `number, physicalType: "decimal(18,2)"`, valueType{kind: decimal, scale: 2}, halves, []string{
		"9999999999999999.99", "-9999999999999999.99", "0.01", "-0.05", "30370005.00",
	}},
	{"decimal(3)", "DECIMAL(9,3)", `number, physicalType: "decimal(9,3)"`, valueType{kind: decimal, scale: 3}, halves, []string{"999999.999", "-0.005", "2.675"}},
	{"decimal(38,2)", "DECIMAL(38,2)", `number, physicalType: "decimal(38,2)"`, valueType{kind: decimal, scale: 2}, halves, []string{
		"92233720368547758.08", "-92233720368547758.09", "184467440737095516.16", "-1234567890123456789012.34", "0.01",
	}},
	{"string", "VARCHAR", "string", valueType{kind: text}, []string{"a", "b", "ab", "A", "a,b", "b;a;b", "12", "-3", "1.5", "true"}, []string{
		"", " ", " a ", "ä", "Ä😀", "e\u0301", "日本", "\"", "a\"b'", "a\nb", "\t1", "\\", "a\x00", "NA", "null", "007", "+4", "2.0", "1e3", ";", "2024-02-29", "2023-02-29",
		"9223372036854775808", `{"a": "b"}`, "a text of more than sixteen bytes", "a text of more than sixteen bytes, too",
	}},
	{"bool", "BOOLEAN", "boolean", valueType{kind: boolean}, []string{"true", "false"}, []string{"true", "false"}},
	{"date", "DATE", "date", valueType{kind: timestamp}, []string{"2024-02-29", "2024-03-01", "2023-12-31", "1970-01-01"}, []string{
		"1969-12-31", "0001-01-01", "9999-12-31", "1900-02-28", "2000-02-29",
	}},
	{"time", "TIMESTAMP", "timestamp", valueType{kind: timestamp}, []string{"2024-02-29 18:05:30", "2024-03-01 00:00:00", "2023-12-31 23:59:59.5"}, []string{
		"1969-12-31 23:59:59.999999", "1970-01-01 00:00:00", "0001-01-01 00:00:00", "9999-12-31 23:59:59.999999", "1677-09-21 00:12:43",
		"2024-03-31 01:30:00", "2024-03-10 02:30:00", "2024-11-03 01:30:00", "2024-01-31 12:00:00", "2262-04-12 00:00:00.000001",
	}},
}

func storageOf(name string) (storage, bool) {
	i := slices.IndexFunc(storages, func(s storage) bool { return s.name == name })
	if i < 0 {
		return storage{}, false
	}
	return storages[i], true
}

const null = "NULL"

// newColumn generates a column with only a few distinct values, so that keys repeat.
func newColumn(d partRand, name string, s storage) column {
	c := column{valueType: s.valueType, name: name, stored: s.name}
	useEdgeValues := !d.oneIn(3)
	for range 2 + d.IntN(4) {
		from := s.commonValues
		if d.oneIn(2) && useEdgeValues {
			from = s.edgeValues
		}
		c.palette = append(c.palette, pick(d, from...))
	}
	if d.oneIn(2) {
		c.palette = append(c.palette, null)
	}
	return c
}

// source adds a source with a NAME_id column, keyColumns and some random columns. A large source has more rows than
// fit in one chunk or vector, and spills to disk in the low-memory mode.
func (t *trial) source(d partRand, name string, keyColumns []column, large bool) stream {
	format := pick(d, "parquet", "parquet", "csv", "jsonl")
	columns := slices.Clone(keyColumns)
	for _, c := range keyColumns {
		if s, _ := storageOf(c.stored); s.contract == "" {
			format = "parquet"
		}
	}
	for i, d := range d.parts(3, 8) {
		s, _ := storageOf(pick(d, "int64", "float64", "string", pick(d, storages...).name, pick(d, storages...).name))
		if s.contract != "" || format == "parquet" {
			columns = append(columns, newColumn(d, fmt.Sprint(name, "_", i), s))
		}
	}
	var rolls []uint64
	for _, d := range d.parts(pick(d, 0, 5, 5, 5), 24) {
		rolls = append(rolls, d.Uint64())
	}
	s := stream{name: name, rows: len(rolls)}
	id, row := "i", "i"
	if d, ok := d.part(); ok && large && len(rolls) > 0 {
		s.rows = pick(d, 2047, 2048, 2049, 4097, 5000, 9000)
		id = pick(d, "i", "i * 7919 % 3001", "i * 7919 % 10007", "i * 7919 % 10007 * 4294967297")
		row = fmt.Sprintf("CASE WHEN i < %[1]d THEN i ELSE (hash(i // %[2]d) %% %[1]d)::BIGINT END", len(rolls), pick(d, 1, 1, 700))
	}
	s.columns = []column{{valueType: valueType{kind: integer}, name: name + "_id", stored: "int64", serial: true}}
	values, casts := []string{id + " AS " + name + "_id"}, []string{name + "_id"}
	contract := "apiVersion: v3.1.0\nkind: DataContract\nschema:\n  - name: " + name + "\n    properties:\n" + property(s.columns[0], "integer")
	var options []string
	if d, ok := d.part(); ok && format == "parquet" {
		options = append(options, pick(d, "PARQUET_VERSION V1", "PARQUET_VERSION V2"), pick(d, "ROW_GROUP_SIZE 2048", "COMPRESSION zstd"))
	}
	noDictionary := d.oneIn(5)
	for _, c := range columns {
		stored, _ := storageOf(c.stored)
		var cells []string
		for _, roll := range rolls {
			cells = append(cells, literal(c.palette[mix(roll, c.name)%len(c.palette)], c.kind, format))
		}
		// Without a contract, a column is only known to be nullable if it contains a null.
		c.nullable = slices.Contains(cells, null) || format != "parquet" && slices.Contains(c.palette, null)
		noDictionary = noDictionary || slices.Contains(cells, "'0'") && slices.Contains(cells, "'-0.0'") // DuckDB's dictionary encoding would merge the two zeros
		t.float32 = t.float32 || c.stored == "float32"
		values = append(values, fmt.Sprintf("([%s]::VARCHAR[])[%s + 1]::%s AS %s", list(cells), row, stored.duckdb, c.name))
		casts = append(casts, fmt.Sprintf("%[1]s::%[2]s AS %[1]s", c.name, c.sql()))
		s.columns, contract = append(s.columns, c), contract+property(c, stored.contract)
	}
	if s.rows > len(rolls) { // add a high-cardinality string column
		label := column{valueType: valueType{kind: text}, name: name + "_label", stored: "string"}
		values, casts = append(values, fmt.Sprintf("repeat('ab', i %% 3 * 5) || (%s) AS %s", id, label.name)), append(casts, label.name)
		s.columns, contract = append(s.columns, label), contract+property(label, "string")
	}
	options = append(options, "FORMAT "+strings.TrimSuffix(format, "l"))
	if noDictionary && format == "parquet" {
		options = append(options, "DICTIONARY_SIZE_LIMIT 0")
	}
	rows := fmt.Sprintf("%s FROM range(%d) r(i)", list(values), s.rows)
	t.inputs = append(t.inputs, fmt.Sprintf("COPY (SELECT %s) TO '%s.%s' (%s)", rows, name, format, list(options)))
	t.table(name, "SELECT _order, %s FROM (SELECT i::HUGEINT AS _order, %s)", list(casts), rows)
	block := fmt.Sprintf(`@source("file://%s.%s", %s)`, name, format, toDeadLetters)
	if format != "parquet" {
		t.files[name+".odcs.yaml"] = contract
		block += fmt.Sprintf(` @contract("%s.odcs.yaml")`, name)
	}
	t.blocks = append(t.blocks, block)
	return s
}

func property(c column, typ string) string {
	return "      - {name: " + c.name + ", required: " + strconv.FormatBool(!c.nullable) + ", logicalType: " + typ + "}\n"
}

// literal formats a value as a SQL string literal. It substitutes values that the file format cannot represent.
func literal(value string, k kind, format string) string {
	switch {
	case value == null:
		return null
	case k == float && format != "parquet" && slices.Contains(notFinite, value):
		return "'-0.0'"
	case format == "csv": // NUL bytes would cause the file to be detected as UTF-16
		value = strings.ReplaceAll(value, "\x00", "0")
	}
	return strings.ReplaceAll(duckdb.Quote(value), "\x00", "' || chr(0) || '")
}
