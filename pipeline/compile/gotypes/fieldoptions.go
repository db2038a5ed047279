package gotypes

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/lang"
)

// parseFieldOption parses an entry of a contract tag that is not a validation rule, but specifies how a value is
// read or stored.
func parseFieldOption(f *plan.Field, name, arg string, tagError func(string, ...any) *lang.Diagnostic) {
	switch name {
	case "default":
		f.Default = &arg
	case "optional":
		f.Optional = true
	case "epoch":
		if f.Type != "time" {
			tagError("epoch does not apply to type %s", f.Type).WithHint("use epoch only on a time.Time field, to specify the unit of its numeric value")
			return
		}
		if !slices.Contains([]string{"s", "ms", "us", "ns", "auto"}, arg) {
			tagError("epoch=%s", arg).WithHint("the units are %s", text.EpochUnits)
			return
		}
		f.Epoch = arg
	case "stored":
		stored, ok := plan.ParseStored(f.Type, arg)
		if !ok {
			tagError("stored=%s is not valid for %s", arg, rule.Article(f.Type)).
				WithHint("write a unit (s, ms, us or ns), then a space and local or a time zone for a time.Time, or clock for a time.Duration; for other " +
					"types, run runink contract infer to see what a file uses")
			return
		}
		f.Stored = stored
	}
}

// checkMissingValueOptions checks how a field handles missing values. It must run after the entire contract tag has
// been parsed.
func checkMissingValueOptions(f *plan.Field, tagError func(string, ...any) *lang.Diagnostic) {
	required := slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" })
	if f.Default != nil {
		if _, err := rule.Value(f.Type, f.Layout, *f.Default); err != nil {
			tagError("default: %v", err).WithHint("write %s", rule.FormatHint(f.Type, f.Layout))
		}
	}
	switch {
	case required && (f.Default != nil || f.Optional):
		tagError("required cannot be combined with default or optional").WithHint("remove one of them")
	case f.Optional && f.Default == nil && !f.Nullable && f.Type != "string":
		tagError("optional: %s cannot represent a missing value", rule.Article(f.Type)).WithHint("make the field a pointer, or add default=…")
	}
}
