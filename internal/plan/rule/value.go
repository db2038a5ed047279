package rule

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
)

// ParamTypes are the types that a parameter can have.
var ParamTypes = []string{"string", "int", "float", "bool", "duration", "time"}

// Value parses text as a value of the plan type typ. It returns a string, bool, int64, uint64, float64,
// time.Duration or time.Time. For a decimal it returns the unscaled value as an int64 or plan.Wide. Floats must be
// finite, and a float32 is rounded to 32 bits. layout applies to timestamps and is as defined by package time; ""
// means RFC 3339.
func Value(typ, layout, text string) (any, error) {
	var v any
	var err error
	switch {
	case typ == "string":
		return text, nil
	case typ == "bool":
		v, err = strconv.ParseBool(text)
	case typ == "duration":
		v, err = Duration(text)
	case typ == "time":
		if layout == "" {
			layout = time.RFC3339Nano
		}
		v, err = time.Parse(layout, text)
	case strings.HasPrefix(typ, "float"):
		f, e := strconv.ParseFloat(text, bitSize(typ))
		if e == nil && (math.IsNaN(f) || math.IsInf(f, 0)) {
			e = strconv.ErrRange
		}
		v, err = f, e
	case strings.HasPrefix(typ, "uint"):
		v, err = strconv.ParseUint(text, 10, bitSize(typ))
	case strings.HasPrefix(typ, "int"):
		v, err = strconv.ParseInt(text, 10, bitSize(typ))
	default:
		v, err = parseExtendedValue(typ, text)
	}
	if err != nil {
		return nil, &Error{fmt.Sprintf("%.80q is not %s", text, Article(typ)), "write " + FormatHint(typ, layout)}
	}
	return v, nil
}

// parseExtendedValue parses a value of a type that Go does not have: a decimal, a list or JSON.
func parseExtendedValue(typ, text string) (any, error) {
	if scale, ok := plan.Scale(typ); ok {
		if strings.Trim(text, "-.0123456789") != "" {
			return nil, strconv.ErrSyntax
		}
		if _, err := strconv.ParseFloat(text, 64); err != nil {
			return nil, err
		}
		if plan.IsWide(typ) {
			return plan.WideUnits([]byte(text), scale)
		}
		return plan.Units([]byte(text), scale)
	}
	_, list := plan.Element(typ)
	if !list && typ != "json" {
		return nil, fmt.Errorf("unknown type %q", typ)
	}
	if !json.Valid([]byte(text)) || list && !strings.HasPrefix(text, "[") {
		return nil, strconv.ErrSyntax
	}
	return text, nil
}

// Param parses text as a parameter value. typ must be one of ParamTypes. Timestamps are converted to UTC.
func Param(typ, text string) (any, error) {
	if typ == "" {
		typ = "string"
	}
	v, err := Value(typ, "", text)
	if t, ok := v.(time.Time); ok {
		v = t.UTC()
	}
	return v, err
}

// Normalize converts a value to the form in which plans and runs store it. A duration in days is rewritten in hours,
// because steps and older binaries use time.ParseDuration, which does not accept days. Any other value is returned
// unchanged.
func Normalize(typ, text string) string {
	if typ != "duration" {
		return text
	}
	if _, err := time.ParseDuration(text); err == nil {
		return text
	}
	if d, err := Duration(text); err == nil {
		return d.String()
	}
	return text
}

// Duration parses a Go duration or a number of days, such as 90s, 10m or 2d.
func Duration(s string) (time.Duration, error) {
	if num, ok := strings.CutSuffix(s, "d"); ok {
		v, err := strconv.ParseFloat(num, 64)
		if err == nil && math.Abs(v) < 1e5 {
			return time.Duration(v * float64(24*time.Hour)), nil
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return 0, fmt.Errorf("%.80q is not a duration", s)
	}
	return d, nil
}

// FormatHint describes the expected format of a value of type typ, with an example, for use in hints.
func FormatHint(typ, layout string) string {
	switch {
	case strings.HasPrefix(typ, "int"), strings.HasPrefix(typ, "uint"):
		return "a whole number, such as 15"
	case strings.HasPrefix(typ, "float"):
		return "a number, such as 1.5"
	case typ == "bool":
		return "true or false"
	case typ == "json":
		return "JSON"
	case strings.HasPrefix(typ, "[]"):
		return "a JSON list, such as [] or [1, 2]"
	case strings.HasPrefix(typ, "decimal"):
		return "a number with no more decimal places than " + typ + " allows"
	case typ == "duration":
		return "a duration, such as 90s, 10m or 2d"
	case typ == "time" && layout != "" && layout != time.RFC3339Nano:
		return "a time in the format " + layout
	case typ == "time":
		return "a time, such as 2001-01-01T00:47:00Z"
	}
	return "text"
}

// Article returns the type name prefixed with "a" or "an".
func Article(typ string) string {
	if strings.HasPrefix(typ, "int") {
		return "an " + typ
	}
	return "a " + typ
}

func bitSize(typ string) int {
	n, err := strconv.Atoi(strings.TrimLeft(typ, "uintfloa"))
	if err != nil {
		return 64
	}
	return n
}

// Params validates the values given for a plan's parameters and fills in defaults.
//
// Errors: *ParamError, which names the parameter.
func Params(p *plan.Plan, values map[string]string) (map[string]string, error) {
	values, err := withPartition(p.Partitioned, values)
	if err != nil {
		return nil, err
	}
	declared := p.Params
	out := make(map[string]string, len(declared))
	names := make([]string, len(declared))
	for i, d := range declared {
		names[i] = d.Name
		v, ok := values[d.Name]
		switch {
		case !ok && d.Required:
			return nil, &ParamError{d.Name, "the parameter has no value and no default", fmt.Sprintf("add --param %s=<%s>", d.Name, d.Type)}
		case !ok && d.DefaultsToNow():
			v = time.Now().UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
		case !ok:
			v = d.Default
		}
		if _, err := Param(d.Type, v); err != nil {
			return nil, &ParamError{d.Name, err.Error(), fmt.Sprintf("pass --param %s=<%s>: %s", d.Name, d.Type, FormatHint(d.Type, ""))}
		}
		out[d.Name] = Normalize(d.Type, v)
	}
	unknown := ""
	for name := range values {
		if _, ok := out[name]; !ok && (unknown == "" || name < unknown) {
			unknown = name
		}
	}
	if unknown != "" {
		hint := "the pipeline has no parameters"
		if len(names) > 0 {
			hint = "the parameters are: " + strings.Join(names, ", ")
		}
		return nil, &ParamError{unknown, fmt.Sprintf("the pipeline has no parameter %q", unknown), hint}
	}
	return out, nil
}

// withPartition adds the parameters that follow from the name of a partition.
func withPartition(partitioning *plan.Partitioning, values map[string]string) (map[string]string, error) {
	if partitioning == nil {
		return values, nil
	}
	calendar, err := partitioning.Calendar()
	if err != nil {
		return nil, &ParamError{plan.ParamPartition, err.Error(), "compile the pipeline again"}
	}
	hint := fmt.Sprintf("pass --param %s=%s, or a later %s", plan.ParamPartition, calendar.First.Name, partitioning.By)
	name, ok := values[plan.ParamPartition]
	if !ok {
		return nil, &ParamError{plan.ParamPartition, "a run of a partitioned pipeline needs a partition", hint}
	}
	partition, err := calendar.Named(name)
	if err != nil {
		return nil, &ParamError{plan.ParamPartition, err.Error(), hint}
	}
	all := partition.Params()
	for _, name := range plan.PartitionParams {
		if given, ok := values[name]; ok && given != all[name] {
			return nil, &ParamError{name, "the partition sets this parameter", "omit it"}
		}
	}
	maps.Copy(all, values)
	return all, nil
}

// ParamError describes a problem with the parameter Name, with a hint on how to fix it.
type ParamError struct{ Name, Message, Hint string }

// Error implements error.
func (e *ParamError) Error() string { return e.Message }
