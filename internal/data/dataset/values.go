package dataset

import (
	"cmp"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
)

var (
	integerType = regexp.MustCompile(`^(u?)int(8|16|32|64)?$`)
	exactType   = regexp.MustCompile(`^(?:decimal|numeric|number)\(\s*(\d+)\s*,\s*(\d+)\s*\)$`)
)

// NativeType translates a SQL or Spark type name, as reported by external tools, to the corresponding Runink type. Any
// other name is returned in lower case.
func NativeType(typ string) string {
	typ = strings.ToLower(typ)
	if m := exactType.FindStringSubmatch(typ); m != nil {
		if digits, err := strconv.Atoi(m[1]); err != nil || digits > plan.MaxDigits {
			return "decimal(38," + m[2] + ")"
		}
		return "decimal(" + m[2] + ")"
	}
	base, _, _ := strings.Cut(typ, "(")
	switch base {
	case "text", "varchar", "char", "character varying", "character":
		return "string"
	case "bigint", "long":
		return "int64"
	case "integer", "int4":
		return "int32"
	case "smallint", "short", "int2":
		return "int16"
	case "double", "double precision", "float8":
		return "float64"
	case "real", "float", "float4":
		return "float32"
	case "boolean":
		return "bool"
	case "date", "datetime", "timestamp", "timestamptz", "timestamp with time zone", "timestamp without time zone":
		return "time"
	case "jsonb":
		return "json"
	}
	return typ
}

// magnitude returns the number of bits in the largest value of an integer type.
func magnitude(typ string) (bits int, signed, ok bool) {
	m := integerType.FindStringSubmatch(typ)
	if m == nil {
		return 0, false, false
	}
	bits, err := strconv.Atoi(cmp.Or(m[2], "64"))
	if signed = m[1] == ""; signed {
		bits--
	}
	return bits, signed, err == nil
}

// fits reports whether every value of type typ is also a value of type target. An empty type is unknown and always
// fits.
func fits(typ, target string) bool {
	typ, target = NativeType(typ), NativeType(target)
	if typ == target || typ == "" || target == "" {
		return true
	}
	if bits, signed, ok := magnitude(typ); ok {
		if targetBits, targetSigned, ok := magnitude(target); ok {
			return bits <= targetBits && (targetSigned || !signed)
		}
		return target == "float64" && bits <= 53
	}
	if scale, ok := plan.Scale(typ); ok {
		return target == plan.WideDecimal(scale)
	}
	return typ == "float32" && target == "float64"
}

// ruleNames returns the name of each rule that either column has, omitting rules without arguments.
func ruleNames(a, b *plan.Field) (names []string) {
	for _, r := range slices.Concat(a.Rules, b.Rules) {
		if len(r.Args) > 0 && !slices.Contains(names, r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

func ruleArgs(f *plan.Field, name string) (args []string) {
	for _, r := range f.Rules {
		if r.Name == name {
			args = append(args, r.Args...)
		}
	}
	return args
}

// atLeastAsStrict reports whether a rule with the arguments newArgs accepts only values that it also accepted with
// oldArgs.
func atLeastAsStrict(f *plan.Field, rule string, newArgs, oldArgs []string) bool {
	if len(oldArgs) == 0 || len(newArgs) == 0 {
		return len(oldArgs) == 0
	}
	switch rule {
	case "enum":
		return !slices.ContainsFunc(newArgs, func(v string) bool { return !slices.Contains(oldArgs, v) })
	case "min":
		order, ok := compare(f.Type, newArgs[0], oldArgs[0])
		return ok && order >= 0
	case "max":
		order, ok := compare(f.Type, newArgs[0], oldArgs[0])
		return ok && order <= 0
	}
	return false
}

// compare compares two min or max limits of a column of type typ. ok is false if either limit is not a valid value
// of that type.
func compare(typ, a, b string) (order int, ok bool) {
	switch typ {
	case "duration":
		x, errX := time.ParseDuration(a)
		y, errY := time.ParseDuration(b)
		return cmp.Compare(x, y), errX == nil && errY == nil
	case "time":
		x, errX := time.Parse(time.RFC3339Nano, a)
		y, errY := time.Parse(time.RFC3339Nano, b)
		return x.Compare(y), errX == nil && errY == nil
	}
	const bits = 128 // enough precision to distinguish all 64-bit integers and decimals
	x, _, errX := big.ParseFloat(a, 10, bits, big.ToNearestEven)
	y, _, errY := big.ParseFloat(b, 10, bits, big.ToNearestEven)
	if errX != nil || errY != nil {
		return 0, false
	}
	return x.Cmp(y), true
}
