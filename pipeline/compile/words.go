package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/pipeline/lang"
)

// word takes a word of a contract tag that is no rule: it says how a value is read or stored.
func word(f *plan.Field, name, arg string, bad func(string, ...any) *lang.Diagnostic) {
	switch name {
	case "default":
		f.Default = &arg
	case "optional":
		f.Optional = true
	case "epoch":
		if f.Type != "time" {
			bad("epoch does not fit a %s", f.Type).WithHint("epoch says in which unit a time.Time is counted")
			return
		}
		if !slices.Contains([]string{"s", "ms", "us", "ns", "auto"}, arg) {
			bad("epoch=%s", arg).WithHint("the units are %s", text.EpochUnits)
			return
		}
		f.Epoch = arg
	case "stored":
		stored, ok := plan.ParseStored(f.Type, arg)
		if !ok {
			bad("stored=%s does not fit %s", arg, rule.Article(f.Type)).
				WithHint("write a unit, s, ms, us or ns, and behind a space: for a time.Time local or a zone, for a time.Duration clock; for other types, runink contract infer shows what a file has")
			return
		}
		f.Stored = stored
	}
}

// missing checks what a field says about its missing values, when all its words are known.
func missing(f *plan.Field, bad func(string, ...any) *lang.Diagnostic) {
	required := slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" })
	if f.Default != nil {
		if _, err := rule.Value(f.Type, f.Layout, *f.Default); err != nil {
			bad("default: %v", err).WithHint("write %s", rule.Form(f.Type, f.Layout))
		}
	}
	switch {
	case required && (f.Default != nil || f.Optional):
		bad("required excludes default and optional").WithHint("remove required, or the other")
	case f.Optional && f.Default == nil && !f.Nullable && f.Type != "string":
		bad("optional: %s has no value that stands for a missing one", rule.Article(f.Type)).WithHint("make the field a pointer, or add default=…")
	}
}
