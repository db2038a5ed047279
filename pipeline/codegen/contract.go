package codegen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
)

// contract writes the check of a row. Whether a field that cannot be null was there only
// the decoders know; here required tests nullable fields.
func (g *gen) contract(w *writer, s *schema) error {
	body := &writer{}
	var setup []string
	for i := range s.fields {
		f := &s.fields[i]
		v := rvalue(s, "row", f)
		var checks []string
		null := ""
		if f.Nullable {
			v = "v"
		}
		for _, r := range f.Rules {
			if r.Name == "required" {
				if f.Nullable {
					null = fmt.Sprintf(" else { return %q, %q }", "required", f.Name)
				}
				continue
			}
			broken, err := brokenRule(f, r, v, &setup)
			if err != nil {
				return errs.E(errs.Invalid, "generate contract", "field %s of %s: %w", f.Name, s.Name, err)
			}
			checks = append(checks, fmt.Sprintf("if %s { return %q, %q }", broken, r.Name, f.Name))
		}
		switch {
		case f.Nullable && len(checks) > 0:
			body.p("if p := row.%s; p != nil {\nv := *p\n%s\n}%s", f.goid, strings.Join(checks, "\n"), null)
		case f.Nullable && null != "":
			body.p("if row.%s == nil { return %q, %q }", f.goid, "required", f.Name)
		case len(checks) > 0:
			body.p("%s", strings.Join(checks, "\n"))
		}
	}
	w.p("// check%s makes a function that returns the first rule a row breaks, and its field.", s.id)
	w.p("func check%s() func(row *%s) (rule, field string) {", s.id, s.typ)
	for _, l := range setup {
		w.p("%s", l)
	}
	w.p("return func(row *%s) (rule, field string) {", s.typ)
	w.WriteString(body.String())
	w.p("return \"\", \"\"\n}\n}\n")
	return nil
}

// brokenRule returns a Go condition that is true where v breaks the rule.
func brokenRule(f *field, r plan.Rule, v string, setup *[]string) (string, error) {
	parsed, err := rule.Parse(&f.Field, r)
	if err != nil {
		return "", err
	}
	switch r.Name {
	case "pattern":
		name := fmt.Sprintf("re%d", len(*setup))
		*setup = append(*setup, fmt.Sprintf("%s := ops.MustMatcher(%s)", name, strconv.Quote(r.Args[0])))
		return "!" + name + ".MatchString(" + v + ")", nil
	case "enum":
		var alts []string
		for _, a := range parsed.Args {
			if alt := widen(f, v) + " != " + literal(a); !slices.Contains(alts, alt) {
				alts = append(alts, alt)
			}
		}
		return strings.Join(alts, " && "), nil
	case "min", "max":
		return bound(f, r.Name, parsed.Args[0], v), nil
	}
	return "", fmt.Errorf("rule %s is not built", r.Name)
}

// widen makes the type a rule compares in.
func widen(f *field, v string) string {
	switch {
	case f.kind == expr.Int && unsigned(f.Type):
		return "uint64(" + v + ")"
	case f.kind == expr.Int:
		return "int64(" + v + ")"
	case f.kind == expr.Float:
		return "float64(" + v + ")"
	}
	return v
}

// literal writes a value of package rule as Go.
func literal(arg any) string {
	switch a := arg.(type) {
	case string:
		return strconv.Quote(a)
	case float64:
		return "ops.F(" + strconv.FormatFloat(a, 'g', -1, 64) + ")"
	case time.Duration:
		return strconv.FormatInt(int64(a), 10)
	case time.Time:
		return fmt.Sprintf("(time.Unix(%d, %d).UTC())", a.Unix(), a.Nanosecond())
	}
	return fmt.Sprint(arg) // integers and booleans
}

func bound(f *field, name string, arg any, v string) string {
	lit := literal(arg)
	switch {
	case f.kind == expr.Time && name == "min":
		return v + ".Compare" + lit + " < 0"
	case f.kind == expr.Time:
		return v + ".Compare" + lit + " > 0"
	case f.kind == expr.Float && name == "min": // a NaN is not at least anything
		return "!(" + widen(f, v) + " >= " + lit + ")"
	case name == "min":
		return widen(f, v) + " < " + lit
	}
	return widen(f, v) + " > " + lit
}
