package plan

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// TableScheme starts the URI of a managed table, which Runink stores itself.
const TableScheme = "table://"

// AnnotationsTable is the read-only table of a herd's annotations. It has no versions, and is read as AnnotationsFormat.
const (
	AnnotationsTable  = "system.annotations"
	AnnotationsURI    = TableScheme + AnnotationsTable
	AnnotationsFormat = "jsonl"
)

const (
	defaultSchema    = "public"
	maxTableNamePart = 63
)

// TableColumn is a column of a managed table, with the name of its logical type.
type TableColumn struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// ParseTableName returns the canonical form of [SCHEMA.]TABLE, which is in lower case and omits the default schema.
func ParseTableName(text string) (string, error) {
	parts := strings.Split(text, ".")
	if len(parts) > 2 || slices.ContainsFunc(parts, func(part string) bool { return !isTableNamePart(part) }) {
		return "", fmt.Errorf("invalid table name %.130q", text)
	}
	return strings.TrimPrefix(strings.ToLower(text), defaultSchema+"."), nil
}

// ParseSourceTable is like ParseTableName, but also accepts HERD.SCHEMA.TABLE, whose canonical form has all three parts. Only
// a source can name a herd.
func ParseSourceTable(text string) (string, error) {
	if strings.Count(text, ".") != 2 {
		return ParseTableName(text)
	}
	herd, rest, _ := strings.Cut(strings.ToLower(text), ".")
	name, err := ParseTableName(rest)
	if err != nil || !isTableNamePart("_"+strings.ReplaceAll(herd, "-", "")) || strings.Trim(herd, "-") == "" {
		return "", fmt.Errorf("invalid table name %.130q", text)
	}
	return InHerd(herd, name), nil
}

// InHerd returns the name under which other herds read a table.
func InHerd(herd, table string) string {
	if !strings.Contains(table, ".") {
		table = defaultSchema + "." + table
	}
	return herd + "." + table
}

// SplitHerd returns the herd and the table that a result of ParseSourceTable means to a reader in a herd.
func SplitHerd(name, reader string) (herd, table string) {
	if strings.Count(name, ".") != 2 {
		return reader, name
	}
	herd, table, _ = strings.Cut(name, ".")
	return herd, strings.TrimPrefix(table, defaultSchema+".")
}

// TableNameHint is the hint to show with an error from ParseTableName.
const TableNameHint = "write TABLE or SCHEMA.TABLE; each part has at most 63 letters, digits and _, and does not start with a digit"

func isTableNamePart(part string) bool { return IsVariable(part) && len(part) <= maxTableNamePart }

// ManagedTable returns the name of the managed table that a source or sink uses, or "".
func (b *Block) ManagedTable() string {
	if name, ok := strings.CutPrefix(b.URI, TableScheme); ok {
		return name
	}
	return ""
}

// ManagedTables returns the sorted names of the managed tables that the blocks of one kind use.
func (p *Plan) ManagedTables(kind BlockKind) (names []string) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == kind && b.ManagedTable() != "" {
			names = append(names, b.ManagedTable())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// validateManagedTables checks the names of tables, which become keys and paths.
func (p *Plan) validateManagedTables() error {
	var written []string
	var names []string
	for _, name := range slices.Sorted(maps.Keys(p.Definitions)) {
		names = append(names, withoutHerd(name))
	}
	if p.Schedule != nil {
		names = append(names, p.Schedule.On...)
	}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		name, isTable := strings.CutPrefix(b.URI, TableScheme)
		switch {
		case !isTable:
			continue
		case p.Stream != nil || b.Kind != KindSource && b.Kind != KindSink:
			return fmt.Errorf("block %q: only the sources and sinks of a batch plan can use a table", b.Name)
		case name == AnnotationsTable:
			if b.Kind != KindSource || b.Format != AnnotationsFormat || b.Connector != nil || b.TableVersion != 0 {
				return fmt.Errorf("block %q: table %s can only be read, as JSON lines", b.Name, name)
			}
		case b.Format != "parquet" || b.Connector != nil || len(b.Files) > 0:
			return fmt.Errorf("block %q: a table consists of plain Parquet files", b.Name)
		case b.Kind == KindSink && slices.Contains(written, name):
			return fmt.Errorf("two sinks write table %s", name)
		case b.Kind == KindSink:
			written = append(written, name)
		}
		if b.Kind == KindSource {
			name = withoutHerd(name)
		}
		names = append(names, name)
	}
	for _, name := range names {
		if canonical, err := ParseTableName(name); err != nil || canonical != name {
			return fmt.Errorf("%.130q is not the canonical name of a table", name)
		}
	}
	if len(names) > 0 && p.Version < 5 {
		return errors.New("tables require plan version 5")
	}
	return nil
}

// withoutHerd leaves a name unchanged unless it is a result of ParseSourceTable.
func withoutHerd(name string) string {
	if canonical, err := ParseSourceTable(name); err == nil && canonical == name {
		_, name = SplitHerd(name, "")
	}
	return name
}
