package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

// Types implements connector.Typed. All columns of a query are nullable.
func (d *database) Types(ctx context.Context, e connector.Endpoint) ([]connector.Column, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.snapshot == nil {
		return nil, errors.New("the source's types were requested before its splits")
	}
	required, err := queryStrings(ctx, d.snapshot, `SELECT attname::text FROM pg_attribute WHERE attrelid = $1 AND attnotnull AND attnum > 0`, d.relation.oid)
	if err != nil {
		return nil, explain(err, "inspect the columns")
	}
	out := make([]connector.Column, len(d.columns))
	var unsampled []*connector.Column
	for i, x := range d.columns {
		out[i] = connector.Column{Name: x.name, Type: x.typ.engineType(x.modifier), Layout: x.typ.layout(x.modifier), Nullable: !slices.Contains(required, x.name)}
		out[i].Native = x.typ.native(x.modifier)
		if out[i].Type == needsSampling {
			unsampled, out[i].Guessed = append(unsampled, &out[i]), true
		}
	}
	if err := sampleNumericTypes(ctx, d.snapshot, d.relation, unsampled, e.Follow); err != nil {
		return nil, explain(err, "sample the numeric columns")
	}
	if err := addCollations(ctx, d.snapshot, d.relation.text, d.columns, out); err != nil {
		return nil, explain(err, "inspect the collations")
	}
	finder := typeFinder{d.snapshot, d.relation, e.Follow}
	for i, x := range d.columns {
		t, err := finder.columnType(ctx, x, out[i].Type)
		if err != nil {
			return nil, explain(err, "inspect the type of %s", x.name)
		}
		out[i].Declared = coltype.Declared(t)
	}
	if !e.Follow {
		return out, nil
	}
	if err := typeEmptyLists(ctx, d.snapshot, d.relation, out); err != nil {
		return nil, explain(err, "sample the array columns")
	}
	if name := e.Options[optionAddedColumns]; name != "" {
		if slices.ContainsFunc(out, func(x connector.Column) bool { return x.Name == name }) {
			return nil, errCarrierExists(name)
		}
		out = append(out, connector.Column{Name: name, Type: "json", Nullable: true})
	}
	return append(out, connector.Column{Name: cdcrow.OpColumn, Type: "string"}), nil
}

// addCollations marks the text columns that are not compared by their bytes. It tries comparisons, because the catalog
// describes collations differently in each version. Every nondeterministic collation ignores control characters.
func addCollations(ctx context.Context, c *pgx.Conn, from string, described []sourceColumn, columns []connector.Column) error {
	const probe = `coalesce(CASE WHEN pg_collation_for($) IS NULL THEN NULL WHEN coalesce($, 'a') = 'a' || chr(1) THEN '` + connector.NativeCollated + `'
		WHEN coalesce($, 'a') < 'B' THEN '` + connector.NativeSorted + `' END || pg_collation_for($) COLLATE "C", '')`
	var names, probes []string
	var targets []any
	for i, x := range described {
		if x.typ.name == "text" || x.typ.name == "varchar" {
			names = append(names, quote(x.name))
			probes, targets = append(probes, strings.ReplaceAll(probe, "$", quote(x.name))), append(targets, &columns[i].Native)
		}
	}
	if probes == nil {
		return nil
	}
	return c.QueryRow(ctx, "SELECT "+strings.Join(probes, ", ")+" FROM (SELECT) AS one LEFT JOIN (SELECT "+strings.Join(names, ", ")+" FROM "+from+" LIMIT 0) AS empty ON true").Scan(targets...)
}

// checkCollations performs connector.Usage.TextChecks.
func (p *parsedEndpoint) checkCollations(ctx context.Context, c *pgx.Conn, from string, described []sourceColumn) error {
	if len(p.textChecks) == 0 {
		return nil
	}
	columns := make([]connector.Column, len(described))
	if err := addCollations(ctx, c, from, described, columns); err != nil {
		return err
	}
	for i, x := range described {
		if x.typ.name == "citext" {
			columns[i].Native = connector.NativeCollated + "of citext"
		}
		for _, check := range p.textChecks {
			collation, differs := strings.CutPrefix(columns[i].Native, check.Prefix)
			if !differs || !plan.MatchesColumn(x.name, []string{check.Column}) {
				continue
			}
			const hint = "to accept that, give the source collation=binary; use lower(…) where case must not matter"
			problem := fmt.Sprintf("the database compares column %s by the collation %s, but %q would compare its bytes", x.name, collation, check.Block)
			if check.Refuses {
				return connector.Invalid(hint, "%s", problem)
			}
			fmt.Fprintf(os.Stderr, "warning: %s; %s\n", problem, hint)
		}
	}
	return nil
}

// typeEmptyLists assigns the JSON type to array columns that have no value to infer a type from. Only JSON can hold
// any value that may arrive later.
func typeEmptyLists(ctx context.Context, c *pgx.Conn, from relation, columns []connector.Column) error {
	for i, x := range columns {
		if x.Type != "" {
			continue
		}
		var empty bool
		query := fmt.Sprintf("SELECT NOT EXISTS (SELECT FROM (SELECT %s FROM %s LIMIT %d) AS first WHERE %[1]s IS NOT NULL)", quote(x.Name), from.text, sqldb.SampleRows)
		if err := c.QueryRow(ctx, query).Scan(&empty); err != nil {
			return err
		}
		if empty {
			columns[i].Type = "json"
		}
	}
	return nil
}

// needsSampling is a placeholder type for numbers with unlimited precision. sampleNumericTypes replaces it.
const needsSampling = "measured"

// sampleNumericTypes sets each numeric column to a type that holds its sampled values.
func sampleNumericTypes(ctx context.Context, c *pgx.Conn, from relation, columns []*connector.Column, streaming bool) error {
	if len(columns) == 0 {
		return nil
	}
	var names, extremes []string
	var scanTargets []any
	greatest, scale := make([]string, len(columns)), make([]int, len(columns))
	for i, x := range columns {
		names = append(names, quote(x.Name))
		extremes = append(extremes, fmt.Sprintf("coalesce(max(abs(%s::numeric))::text, ''), coalesce(max(scale(%[1]s::numeric)), 0)", names[i]))
		scanTargets = append(scanTargets, &greatest[i], &scale[i])
	}
	query := fmt.Sprintf("SELECT %s FROM (SELECT %s FROM %s LIMIT %d) AS first", strings.Join(extremes, ", "), strings.Join(names, ", "), from.text, sqldb.SampleRows)
	if err := c.QueryRow(ctx, query).Scan(scanTargets...); err != nil {
		return err
	}
	for i, x := range columns {
		x.Type = sqldb.ExactNumericType(greatest[i], scale[i])
		if streaming && greatest[i] == "" {
			x.Type = "string" // Only a string can hold any value that may arrive later.
		}
	}
	return nil
}

// layout returns the format of a date or of a timestamp without a time zone. modifier is the number of fractional
// second digits.
func (k pgType) layout(modifier int32) string {
	switch {
	case k.name == "date":
		return sqldb.DateLayout
	case k.name == "timestamp" && modifier == 0:
		return sqldb.SecondLayout
	case k.name == "timestamp":
		return sqldb.TimeLayout
	}
	return ""
}

// engineType returns connector.Column.Type. It returns "" for an array, which has only a declared type.
func (k pgType) engineType(modifier int32) string {
	switch {
	case k.name == "money":
		return needsSampling
	case k.name == "numeric":
		return numericType(modifier)
	case k.category == "A":
		return ""
	case k.category == "C":
		return "json"
	}
	return coltype.Basic(k.scalar(modifier))
}

// native returns the value of connector.Column.Native.
func (k pgType) native(modifier int32) string {
	switch typ := k.engineType(modifier); {
	case k.category == "E":
		return "enum"
	case k.category == "A":
		return "array"
	case k.category == "C":
		return "record"
	case typ != "string" && typ != needsSampling, slices.Contains([]string{"text", "varchar", "name", "char"}, k.name):
		return ""
	}
	return k.name
}

// numericType returns the engine type for numeric.
func numericType(modifier int32) string {
	digits, scale := numericDigits(modifier)
	if digits <= 0 {
		return needsSampling
	}
	return cmp.Or(plan.DecimalOf(digits, scale), "string")
}

// numericDigits decodes the modifier of numeric(p, s), which is (p<<16 | s) + 4. A negative scale decodes as a large one.
func numericDigits(modifier int32) (digits, scale int) {
	packed := int(modifier) - 4
	return packed >> 16, packed & 0x7ff
}
