package infer

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Complete adds information that does not come from file content: the partition columns in the files' paths, and the
// columns that a connector reports. options holds the source's explicit read options. Complete also warns about
// columns whose type is assumed because they have no sampled value.
func (t *Table) Complete(paths []string, known []plan.Field, options plan.ReadOptions) error {
	if len(paths) > 1 { // A connector may have sampled only one of the files.
		t.header = nil
	}
	if options.Partitions {
		t.AddPartitions(paths, options)
	}
	t.ApplyKnownColumns(known, options)
	if err := t.applyTypes(options.Types); err != nil {
		return err
	}
	for _, f := range t.Fields {
		if t.valueless[f.Name] && !t.SampledAll && t.Sampled > 0 {
			t.warnReadAsText(f.Name, "column %q has no value in the first %d rows, so it is assumed to be text; set types= on @source to declare its type", f.Name, t.Sampled)
		}
	}
	return nil
}

// ReadBinaryAsBytes reads binary columns as bytes even if their first values are valid text. It skips the columns in
// types, which is the source's types= option.
func (t *Table) ReadBinaryAsBytes(types map[string]string) {
	for i := range t.Fields {
		f := &t.Fields[i]
		stored := f.Stored
		if types[f.Name] == "" {
			f.ReadAsBytes()
		}
		if f.Stored != stored {
			t.ReadOptions.Bytes = union(t.ReadOptions.Bytes, []string{f.Name})
		}
	}
}

// AllowNulls makes each column nullable if only part of a text file was sampled, because the remaining rows may have
// missing values. Columns that a connector has declared are not changed. It reports whether it changed any column.
func (t *Table) AllowNulls() (changed bool) {
	for i := range t.Fields {
		if f := &t.Fields[i]; !t.SampledAll && !t.hasSchema && !f.Nullable && !t.declared[f.Name] {
			f.Nullable, changed = true, true
		}
	}
	return changed
}

// KeepNullRows makes all columns nullable if a sampled CSV record has only separators, because a source otherwise skips
// such a record. It reports whether it changed any column.
func (t *Table) KeepNullRows() (changed bool) { return t.hasNullRows && t.AllowLaterNulls(true) }

// AllowLaterNulls is like AllowNulls, for a plan that may read other files than those that were sampled. It changes the
// text columns, in which a null would otherwise become an empty string, or all columns if all is true.
func (t *Table) AllowLaterNulls(all bool) (changed bool) {
	for i := range t.Fields {
		if f := &t.Fields[i]; (all || f.Type == "string") && !f.Nullable && !t.declared[f.Name] {
			f.Nullable, changed = true, true
		}
	}
	return changed
}

// ApplyKnownColumns applies the known types and nullability in columns, overriding what was inferred from the sample. A column's
// type may be empty. options holds the source's explicit read options.
func (t *Table) ApplyKnownColumns(columns []plan.Field, options plan.ReadOptions) {
	guessed := slices.Clone(t.Fields)
	t.declared = map[string]bool{}
	for _, c := range columns {
		sameName := func(f plan.Field) bool { return f.Name == c.Name }
		i := slices.IndexFunc(t.Fields, sameName)
		if i < 0 {
			continue
		}
		f := &t.Fields[i]
		f.Nullable, t.declared[f.Name] = f.Nullable || c.Nullable, true
		if c.Type != "" {
			guessed = slices.DeleteFunc(guessed, sameName)
			t.declare(f, c)
			delete(t.valueless, f.Name)
		}
	}
	if len(guessed) < len(t.Fields) {
		t.dropUnsupportedGuesses(guessed, options)
	}
}

// declare sets a column to its known type.
func (t *Table) declare(f *plan.Field, known plan.Field) {
	t.dropTextWarnings(f.Name)
	switch {
	case known.Type == "time" && f.Type == "string" && !t.valueless[f.Name] && !t.hasNullZeroDates(): // some values did not parse as timestamps; databases allow values such as 0000-00-00 and infinity
		t.warnReadAsText(f.Name, "column %q is text because some of its values are not timestamps; if they mean missing values, add them to null= on @source", f.Name)
	case known.Type == "time" && f.Type == "time" && f.Layout == "": // keep the ISO 8601 layout, which can represent every timestamp
	default:
		f.Type, f.Layout = known.Type, known.Layout
	}
}

// hasNullZeroDates reports whether null= lists MySQL's zero date for a JSON source. A run reads it as missing, but JSON
// is sampled without regard to null=.
func (t *Table) hasNullZeroDates() bool {
	return t.Format == "jsonl" && slices.ContainsFunc(t.ReadOptions.Null, func(s string) bool { return strings.HasPrefix(s, "0000-00-00") })
}

// dropUnsupportedGuesses removes the inferred null markers and number formats for which no column in guessed
// provides evidence. guessed holds the columns whose type is not known. The other columns do not count, because NA,
// NaN and \N are ordinary values in a column whose type is known.
func (t *Table) dropUnsupportedGuesses(guessed []plan.Field, options plan.ReadOptions) {
	unsupported := func(word string) bool {
		return !slices.Contains(options.Null, word) && !slices.Contains(options.InferredNullMarkers, word) &&
			!slices.ContainsFunc(guessed, func(f plan.Field) bool { return t.markers[f.Name][word] })
	}
	r := &t.ReadOptions
	r.Null, r.InferredNullMarkers = slices.DeleteFunc(slices.Clone(r.Null), unsupported), slices.DeleteFunc(slices.Clone(r.InferredNullMarkers), unsupported)
	if !slices.ContainsFunc(guessed, func(f plan.Field) bool { return isNumber(&f) }) {
		r.Decimal, r.Thousands = options.Decimal, options.Thousands
	}
}

// If all column types of a source are known, the sample is needed only to detect the text format, so a short one is
// enough.
const (
	shortSampleSize    = 256 << 10
	shortSampleMinRows = 1000
)

// FilesWithKnownColumns is like Samples, for a source that reports some of its columns. The caller applies those columns with
// Complete.
func FilesWithKnownColumns(files, truncated []string, formatName string, opts plan.ReadOptions, known []plan.Field) (*Table, error) {
	if len(files) == 1 && len(known) > 0 && !slices.ContainsFunc(known, func(f plan.Field) bool { return f.Type == "" }) {
		// If the short sample is not enough, fall back to the full sample, which also reports any error.
		if t, err := readFile(files[0], formatName, opts, 0, shortSampleSize, len(truncated) > 0); err == nil && t.Sampled >= shortSampleMinRows && len(t.Fields) == len(known) {
			return t, nil
		}
	}
	return Samples(files, truncated, formatName, opts, 0)
}
