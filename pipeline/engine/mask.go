package engine

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/vector"
)

// Masked returns the masked string that a sink writes for a value of a pii column.
func (e *Env) Masked(mask, value string) string { return pii.Mask(mask, value, e.MaskKey) }

// masks reports whether a sink masks its pii columns.
func (r *Run) masks(b *planner.Block) bool {
	return (b.Mask || r.job.Mask) && r.job.Plan.WritesPII(b.Block)
}

// storedFields returns a sink's fields as they are stored in its file. A masked string column is stored as plain
// text, regardless of its original storage type.
func (r *Run) storedFields(b *planner.Block) []plan.Field {
	fields := slices.Clone(b.Fields)
	for i := range fields {
		if f := &fields[i]; f.PII != "" && f.Type == "string" && r.masks(b) {
			f.Stored = ""
		}
	}
	return fields
}

func (r *Run) checkMask(b *block) error {
	if !r.masks(b.Block) {
		if b.Mask {
			return errs.E(errs.Invalid, "mask personal data", "the sink has no PII columns to mask").
				WithHint("mark the columns as PII in their contract; the catalog's marks apply only in a cluster")
		}
		return nil
	}
	b.masked = true
	schema, _ := r.job.Plan.SchemaOf(b.Block.Block)
	if err := plan.CheckMask(schema.Fields); err != nil {
		return errs.E(errs.Invalid, "mask personal data", "%w", err).WithHint("%s", plan.MaskHint)
	}
	if b.Range != nil && b.Fields[plan.FieldIndex(b.Fields, b.Range.Column)].PII != "" { // The catalog has marked it since compilation.
		return errs.E(errs.Invalid, "mask personal data", "masking column %q would move the rows out of their partition", b.Range.Column).
			WithHint("set time= to another column, or remove the mark in the catalog")
	}
	return r.checkMaskedKey(b)
}

// checkMaskedKey refuses an upsert whose key has the same mask for all values.
// Only the run knows whether its herd masks sinks, and whether it has a key for tokens.
func (r *Run) checkMaskedKey(b *block) error {
	if b.Connector == nil || b.Connector.Options["mode"] != "upsert" {
		return nil
	}
	key := strings.Split(b.Connector.Options["key"], ",")
	for _, f := range b.Fields {
		if f.PII != "" && slices.Contains(key, f.Name) && (f.Type != "string" || r.job.Env.Masked(f.Mask, "") == pii.Redacted) {
			return errs.E(errs.Invalid, "mask personal data", "masking makes all values of the key column %q equal, so different rows would replace each other", f.Name).
				WithHint("make it a string with the mask hash, or tokenize in a cluster; or use another key")
		}
	}
	return nil
}

// mask returns the rows of a sink with the pii columns masked.
func (in *blockInstance) mask(rows *vector.Batch) *vector.Batch {
	out := &in.selection
	out.ResetFrom(rows, len(rows.Cols))
	for i, v := range rows.Cols {
		switch f := &in.b.Fields[i]; {
		case f.PII == "":
			out.Cols[i] = v
		case f.Type != "string":
			out.Own(i).Repeat(vector.Zero(f), rows.Len)
		default:
			masked := out.Own(i)
			masked.Reset(vector.Text, rows.Len)
			for row := range rows.Len {
				if v.IsNull(row) {
					masked.SetNull(row)
				} else {
					masked.SetString(row, in.w.r.job.Env.Masked(f.Mask, v.String(row)))
				}
			}
		}
	}
	return out
}
