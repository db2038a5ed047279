package mysql

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

type tableName struct {
	Database string `json:"database"`
	Table    string `json:"table"`
}

// String implements fmt.Stringer.
func (n tableName) String() string { return n.Database + "." + n.Table }

func (n tableName) quoted() string { return quote(n.Database, n.Table) }

// condition selects the table's rows in an information_schema view.
func (n tableName) condition() string {
	return "table_schema = " + textLiteral(n.Database) + " AND table_name = " + textLiteral(n.Table)
}

// definition describes a table at the time of its snapshot. It is stored in the position, because the catalog may be
// ahead of the log. A statement that changes the definition causes a new snapshot.
type definition struct {
	Name    tableName `json:"name"`
	Columns []field   `json:"columns"`          // those that the pipeline reads
	Absent  []string  `json:"absent,omitempty"` // columns that the pipeline would read if they existed
	Key     []field   `json:"key,omitempty"`
	// Chunked is true if the snapshot can read ranges of the key, and can therefore resume.
	Chunked  bool      `json:"chunked,omitempty"`
	Cascades []cascade `json:"cascades,omitempty"`
	// Links is nil unless the row store applies the cascades. It then also holds the links of the Ancestors, which are the
	// tables through which a delete can reach this one. Their rows are Hidden from the pipeline.
	Links     []link       `json:"links,omitempty"`
	Ancestors []definition `json:"ancestors,omitempty"`
	Hidden    bool         `json:"hidden,omitempty"`

	// These describe all columns, and are not stored.
	byName       map[string]field // in lower case
	hasGenerated bool
}

// parts returns the tables whose rows are stored for d, parents first.
func (d *definition) parts() (parts []*definition) {
	for i := range d.Ancestors {
		parts = append(parts, &d.Ancestors[i])
	}
	return append(parts, d)
}

// part returns nil if the named table is not one of the parts.
func (d *definition) part(name tableName) *definition {
	for _, p := range d.parts() {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// selected returns the fields whose values a rowEncoder takes.
func (d *definition) selected() []field {
	fields := slices.Concat(d.Columns, d.Key)
	for _, l := range d.Links {
		fields = append(fields, l.Fields...)
	}
	return fields
}

// field is a column of a followed table.
type field struct {
	Name string `json:"name"`
	Type string `json:"type"` // without length or attributes
	// Charset is set only for a text column in a key. Such a value is used as stored, because two stored characters
	// can convert to the same Unicode character.
	Charset  string   `json:"charset,omitempty"`
	Equality equality `json:"equality,omitempty"` // set only in a foreign key
}

// hasField reports whether the pipeline's name for a column is a spelling of one of the fields.
func hasField(fields []field, name string) bool {
	return slices.ContainsFunc(fields, func(f field) bool { return plan.MatchesColumn(f.Name, []string{name}) })
}

// inspect reads a table's definition from the catalog. If wanted is nil, it includes the columns of SELECT *.
func (s *server) inspect(ctx context.Context, name tableName, wanted []string) (d definition, err error) {
	d.Name = name
	create, err := s.showCreate(ctx, name)
	if err != nil {
		return d, err
	}
	if err := s.checkTable(ctx, name); err != nil {
		return d, err
	}
	columns, err := s.queryStrings(ctx, "SELECT column_name, data_type, column_type, character_set_name, extra, collation_name FROM information_schema.columns WHERE "+name.condition()+" ORDER BY ordinal_position")
	if err != nil {
		return d, err
	}
	byName := map[string]field{}
	d.byName = map[string]field{}
	for row := range slices.Chunk(columns, 6) {
		f, declared, charset, extra := field{Name: row[0], Type: row[1]}, row[2], row[3], row[4]
		if strings.Contains(create, "CHECK (json_valid("+quote(f.Name)+"))") && s.isMariaDB() && f.Type == "longtext" {
			f.Type = "json"
		}
		if err := f.check(declared); err != nil {
			return d, err
		}
		if plan.MatchesColumn(f.Name, wanted) || wanted == nil && !strings.Contains(extra, "INVISIBLE") {
			d.Columns = append(d.Columns, f)
		}
		d.byName[strings.ToLower(f.Name)] = field{Name: f.Name, Type: f.Type, Equality: equalityOf(f.Type, row[5])}
		d.hasGenerated = d.hasGenerated || strings.Contains(extra, " GENERATED")
		if f.Type == "char" || f.Type == "varchar" {
			f.Charset = charset
		}
		byName[f.Name] = f
	}
	if len(byName) == 0 {
		return d, errAltered
	}
	d.Absent = slicesx.Without(wanted, func(name string) bool { return hasField(d.Columns, name) })
	key, err := s.queryStrings(ctx, "SELECT column_name, CAST(sub_part AS CHAR) FROM information_schema.statistics WHERE index_name = 'PRIMARY' AND "+name.condition()+" ORDER BY seq_in_index")
	if err != nil {
		return d, err
	}
	d.Chunked = len(key) > 0
	for row := range slices.Chunk(key, 2) {
		f, prefix := byName[row[0]], row[1]
		d.Key, d.Chunked = append(d.Key, f), d.Chunked && prefix == "" && columnTypes[f.Type].ranges
	}
	d.Cascades, err = s.cascadesInto(ctx, name)
	return d, err
}

func (s *server) showCreate(ctx context.Context, name tableName) (string, error) {
	return s.queryString(ctx, "SHOW CREATE TABLE "+name.quoted())
}

// checkTable returns an error unless a table has both consistent snapshots and logged rows.
func (s *server) checkTable(ctx context.Context, name tableName) error {
	kind, err := s.queryString(ctx, "SELECT IF(table_type = 'BASE TABLE', engine, table_type) FROM information_schema.tables WHERE "+name.condition())
	switch {
	case err != nil:
		return err
	case kind == "":
		return errAltered
	case kind != "InnoDB":
		return connector.InvalidField(sqldb.OptionTable, "follow an ordinary InnoDB table, or poll with growing=", "change data capture does not support tables of type %s", kind)
	}
	return s.checkLogged(ctx, name.Database)
}

// check returns an error if logged rows with this column cannot be decoded. MariaDB marks compressed columns and
// obsolete time formats with a comment in the declared type.
func (f field) check(declared string) error {
	if f.Name == cdcrow.OpColumn {
		return connector.Invalid("rename that column", "the table already has a column named %s, which follow=true would add", cdcrow.OpColumn)
	}
	if _, known := columnTypes[f.Type]; !known || strings.HasSuffix(declared, "*/") || declared == "year(2)" {
		return connector.Invalid("change the column's type with ALTER TABLE … MODIFY", "change data capture does not support column %s of type %s", f.Name, declared)
	}
	return nil
}
