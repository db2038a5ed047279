package pgcatalog

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql"
)

// function defines functions by an expression, in which $1 and $2 are the arguments.
type function struct {
	names            string
	minArgs, maxArgs int
	body             func(c *Catalog, args []sql.Argument) (string, error)
}

// The release of PostgreSQL whose catalog this is.
const (
	Version       = "15.0"
	VersionNumber = "150000"
)

func functions() []function {
	return []function{
		{"version", 0, 0, fixed(literal("PostgreSQL " + Version + " (Runink SQL endpoint)"))},
		{"current_database current_catalog", 0, 0, ofSession(func(c *Catalog) string { return literal(c.Database) })},
		{"current_user current_role session_user user", 0, 0, ofSession(func(c *Catalog) string { return literal(c.User) })},
		{"pg_backend_pid", 0, 0, ofSession(func(c *Catalog) string { return fmt.Sprint(c.ProcessID) })},
		{"current_schema", 0, 0, (*Catalog).currentSchema},
		{"current_schemas", 1, 1, (*Catalog).currentSchemas},
		{"current_setting", 1, 2, (*Catalog).currentSetting},
		{"pg_is_in_recovery", 0, 0, fixed("false")},
		{"pg_encoding_to_char", 1, 1, fixed("CASE $1 WHEN 6 THEN 'UTF8' END")},

		{"pg_get_userbyid", 1, 1, fixed("(SELECT r.rolname FROM pg_catalog.pg_roles r WHERE r.oid = $1)")},
		{"pg_table_is_visible", 1, 1, fixed(ofClass("is_visible", "$1"))},
		{"pg_table_size pg_relation_size pg_total_relation_size", 1, 1, fixed(ofClass("bytes", "$1::regclass"))},
		{"pg_size_pretty", 1, 1, fixed(prettySize())},
		{"pg_type_is_visible pg_function_is_visible", 1, 1, fixed("true")}, // All are in pg_catalog.
		{"pg_relation_is_publishable", 1, 1, fixed("false")},
		{"has_table_privilege has_any_column_privilege", 2, 3, privilege("SELECT")},
		{"has_column_privilege", 3, 4, privilege("SELECT")},
		{"has_schema_privilege", 2, 3, privilege("USAGE")},
		{"has_database_privilege", 2, 3, privilege("CONNECT")},
		{"format_type", 2, 2, func(*Catalog, []sql.Argument) (string, error) { return formatType(), nil }},
		{"pg_get_viewdef", 1, 2, fixed(`(SELECT v.definition FROM pg_catalog.pg_views v JOIN pg_catalog.pg_namespace n ON n.nspname = v.schemaname
			JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = v.viewname WHERE c.oid = $1::regclass)`)},
		// A herd has none of the objects that these describe.
		{`obj_description col_description shobj_description pg_get_expr pg_get_constraintdef pg_get_indexdef pg_get_triggerdef
			pg_get_partkeydef pg_get_serial_sequence pg_get_statisticsobjdef_columns pg_get_function_result pg_get_function_arguments`, 1, 3, fixed("NULL::text")},

		{"regclass_in", 1, 1, required("relation", classOID)},
		{"to_regclass", 1, 1, optional(classOID)},
		{"regclass_out", 1, 1, fixed("coalesce(" + ofClass("name", "$1") + ", $1::text)")},
		{"regnamespace_in", 1, 1, required("schema", namespaceOID)},
		{"regnamespace_out", 1, 1, fixed("(SELECT n.nspname FROM pg_catalog.pg_namespace n WHERE n.oid = $1)")},
		{"regtype_in", 1, 1, required("type", typeOID)},
		{"to_regtype", 1, 1, optional(typeOID)},
		{"regtype_out", 1, 1, func(*Catalog, []sql.Argument) (string, error) { return typeName(), nil }},
		{"regproc_in", 1, 1, required("function", conversionOID)},
		{"regproc_out", 1, 1, func(*Catalog, []sql.Argument) (string, error) { return conversionName(), nil }},

		{"array_upper", 2, 2, fixed("array_length($1, $2)")},
		{"array_lower", 2, 2, fixed("CASE WHEN array_length($1, $2) > 0 THEN 1 END")},
		{"generate_subscripts", 2, 2, fixed("generate_series(1, array_length($1, $2))")},
		{"information_schema._pg_expandarray", 1, 1, fixed("unnest(list_transform($1, lambda x, n: struct_pack(x := x, n := n)))")},
	}
}

func findFunction(name string) (function, bool) {
	for _, f := range functions() {
		if slices.Contains(strings.Fields(f.names), name) {
			return f, true
		}
	}
	return function{}, false
}

// HasFunction implements sql.Server.
func (c *Catalog) HasFunction(name string) bool {
	if c.hasFunction == nil {
		c.hasFunction = map[string]bool{}
		for _, f := range functions() {
			for name := range strings.FieldsSeq(f.names) {
				c.hasFunction[name] = true
			}
		}
	}
	return c.hasFunction[name]
}

// Function implements sql.Server.
func (c *Catalog) Function(name string, args []sql.Argument) (string, error) {
	f, ok := findFunction(name)
	if !ok || len(args) < f.minArgs || len(args) > f.maxArgs {
		return "", fmt.Errorf("function %s with %d arguments does not exist", name, len(args))
	}
	return f.body(c, args)
}

// ObjectType implements sql.Server.
func (c *Catalog) ObjectType(table, column string) string {
	if !slices.ContainsFunc(conversions, func(c [2]string) bool { return c[0] == column }) {
		return ""
	}
	if _, isSystem := c.Candidates(strings.Split(table, ".")); !isSystem {
		return ""
	}
	return "regproc"
}

type body = func(*Catalog, []sql.Argument) (string, error)

func fixed(text string) body {
	return func(*Catalog, []sql.Argument) (string, error) { return text, nil }
}

func ofSession(text func(*Catalog) string) body {
	return func(c *Catalog, _ []sql.Argument) (string, error) { return text(c), nil }
}

func literal(text string) string { return types.Quote(text, "'") + "::text" }

func ofClass(column, oid string) string {
	return "(SELECT n." + column + " FROM " + namesRelation + " n WHERE n.oid = " + oid + ")"
}

// privilege tests the last argument, because every role may read all of a herd's tables.
func privilege(granted string) body {
	return func(_ *Catalog, args []sql.Argument) (string, error) {
		return fmt.Sprintf(`$%d ~* '(^|,) *%s *(,|$)'`, len(args), granted), nil
	}
}

func (c *Catalog) currentSchema([]sql.Argument) (string, error) {
	if err := c.load(); err != nil {
		return "", err
	}
	if path := c.existingSearchPath(); len(path) > 0 {
		return literal(path[0]), nil
	}
	return "NULL::text", nil
}

func (c *Catalog) currentSchemas([]sql.Argument) (string, error) {
	if err := c.load(); err != nil {
		return "", err
	}
	path := c.existingSearchPath()
	withImplicit := path
	if !slices.Contains(path, systemSchema) {
		withImplicit = append([]string{systemSchema}, path...)
	}
	return "CASE WHEN $1 THEN " + textList(withImplicit) + " ELSE " + textList(path) + " END", nil
}

func textList(texts []string) string {
	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, types.Quote(text, "'"))
	}
	return "ARRAY[" + strings.Join(quoted, ", ") + "]::text[]"
}

func (c *Catalog) currentSetting(args []sql.Argument) (string, error) {
	if !args[0]().IsString {
		return "(SELECT s.setting FROM pg_catalog.pg_settings s WHERE s.name = lower($1))", nil
	}
	value, ok := c.Settings[strings.ToLower(args[0]().Text)]
	switch {
	case ok:
		return literal(value), nil
	case len(args) > 1:
		return "NULL::text", nil
	}
	return "", fmt.Errorf("unrecognized configuration parameter %q", args[0]().Text)
}

// prettySize changes to the next unit at 10,240, as PostgreSQL does.
func prettySize() string {
	text := "CASE WHEN abs($1) < 10240 THEN $1 || ' bytes'"
	for i, unit := range []string{"kB", "MB", "GB"} {
		size := int64(1) << (10 * (i + 1))
		text += fmt.Sprintf(" WHEN abs($1) < %d THEN ($1 + %d) / %d || ' %s'", 10240*size-size/2, size/2, size, unit)
	}
	return text + fmt.Sprintf(" ELSE ($1 + %d) / %d || ' TB' END", int64(1)<<39, int64(1)<<40)
}

// nameByOID returns the name that belongs to $1, or else null.
func nameByOID(oids, names []string) string {
	return "(" + textList(names) + ")[list_position(ARRAY[" + strings.Join(oids, ", ") + "]::int8[], $1::int8)]"
}

func typeName() string {
	var oids, names []string
	for _, t := range allTypes() {
		oids = append(oids, fmt.Sprint(t.OID))
		names = append(names, t.SQLName)
	}
	return nameByOID(oids, names)
}

func conversionName() string {
	var oids []string
	names := conversionNames()
	for _, name := range names {
		oids = append(oids, fmt.Sprint(oidOf(name)))
	}
	return nameByOID(oids, names)
}

// formatType is the inverse of TypeOf and Modifier.
func formatType() string {
	return `CASE WHEN $1 IS NULL THEN NULL WHEN $1 = 0 THEN '-'
		WHEN $1 = 1700 AND $2::int4 >= 4 THEN 'numeric(' || ($2::int4 - 4) / 65536 || ',' || ($2::int4 - 4) % 65536 || ')'
		ELSE coalesce(` + typeName() + `, '???') END`
}

// lookup returns the identifier of the object with a name, or 0.
type lookup func(c *Catalog, name string) (int64, error)

func classOID(c *Catalog, name string) (int64, error) {
	err := c.load()
	return c.findClass(name), err
}

func namespaceOID(c *Catalog, name string) (int64, error) {
	name = strings.Trim(name, `"`)
	if err := c.load(); err != nil || !slices.Contains(c.schemas(), name) {
		return 0, err
	}
	return schemaOID(name), nil
}

func typeOID(_ *Catalog, name string) (int64, error) {
	t, _ := typeNamed(name)
	return int64(t.OID), nil
}

func conversionOID(_ *Catalog, name string) (int64, error) {
	name = strings.TrimPrefix(name, systemSchema+".")
	if !slices.Contains(conversionNames(), name) {
		return 0, nil
	}
	return oidOf(name), nil
}

const noOID = "NULL::int8"

func optional(find lookup) body {
	return func(c *Catalog, args []sql.Argument) (string, error) {
		if args[0]().IsNull {
			return noOID, nil
		}
		if !args[0]().IsString {
			return "", errors.New("converting a computed name to an object identifier is not supported")
		}
		oid, err := strconv.ParseInt(args[0]().Text, 10, 64)
		if err != nil {
			oid, err = find(c, args[0]().Text)
		}
		if oid == 0 {
			return noOID, err
		}
		return fmt.Sprint(oid, "::int8"), err
	}
}

func required(kind string, find lookup) body {
	return func(c *Catalog, args []sql.Argument) (string, error) {
		text, err := optional(find)(c, args)
		if err == nil && text == noOID && !args[0]().IsNull {
			err = fmt.Errorf("%s %q does not exist", kind, args[0]().Text)
		}
		return text, err
	}
}
