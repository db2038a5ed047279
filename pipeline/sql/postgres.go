package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// postgresCall binds the functions and operators that have another result under Settings.Postgres. It returns nil for any
// other call. name is the name as it was written.
func (b *binder) postgresCall(at offset, name string, args []*logical.Expr) *logical.Expr {
	if !b.Postgres || len(args) == 0 {
		return nil
	}
	if name == "to_hex" { // Its result depends on the width.
		args = b.asPostgresColumns(args, args)
	}
	if s := postgresOverload(at, name, args); s != nil {
		return s
	}
	switch name, n := canonical(name), len(args); {
	case name == "format":
		return postgresFormat(at, args[0], args[1:])
	case name == "concat", name == "concat_ws":
		return scalarCall(at, name, slicesx.Map(args, postgresOutput))
	case name == "quote_literal":
		return scalarCall(at, name, slicesx.Map(args, postgresText))
	case name == "||" && !slices.ContainsFunc(args, isConcatenatedAsItIs):
		return concatenation(at, postgresText(args[0]), postgresText(args[1]))
	case strings.HasPrefix(name, "json_build_"), strings.HasPrefix(name, "jsonb_build_"):
		return scalarCall(at, name, slicesx.Map(args, postgresJSON))
	case name == "/", name == "*":
		return postgresArithmetic(at, name, args[0], args[1])
	case slices.Contains(roundingFunctions, name) && args[0].Type.Kind == types.IntegerKind:
		return asNumeric(scalarCall(at, name, args))
	case name == "extract" && n == 2:
		return postgresExtract(at, args[0], args[1])
	case name == "date_trunc" && (n == 2 && args[1].Type.HasDate() || n == 3):
		return postgresTruncation(at, args)
	case name == "array_length" && n == 2:
		return nullIfZero(scalarCall(at, name, args))
	case name == "timezone" && slices.Contains(abbreviations, strings.ToUpper(args[0].Literal)):
		refuse(args[0].At, "name a place, such as 'Europe/Berlin'", "the time zone %s, which has no summer time in PostgreSQL,", args[0].Literal)
	case name == "timezone" && n == 2 && args[1].Type == types.Date: // PostgreSQL prefers the timestamp with a zone.
		return call(at, "$local", args[0], cast(at, args[1], types.TimestampTZ))
	}
	return nil
}

var (
	roundingFunctions = strings.Fields("floor ceil round trunc sign")
	// abbreviations lists the names of zones that PostgreSQL takes for fixed offsets.
	abbreviations = strings.Fields("CET EET MET WET")
)

// postgresOverload calls the overload of package registry that replaces a function, if the arguments fit it without a
// conversion to another kind.
func postgresOverload(at offset, name string, args []*logical.Expr) *logical.Expr {
	name = registry.InPostgres + name
	args = slicesx.Map(args, unpadded)
	c, ok := registry.Resolve(name, slicesx.Map(args, argumentType), types.Null)
	if !ok {
		return nil
	}
	isTyped := func(t types.Type) bool { return t != types.Null && t != types.Literal }
	for i, arg := range c.Args {
		if isTyped(arg) && arg.Kind != c.Params[i].Kind {
			return nil
		}
	}
	if !slices.ContainsFunc(c.Args, isTyped) && c.Params[0] != types.Text && c.Params[0] != types.Binary {
		return nil
	}
	return call(at, name, args...)
}

func isConcatenatedAsItIs(s *logical.Expr) bool {
	return s.Type.Kind == types.ListKind || s.Type == types.Binary
}

// printsAlike reports whether the values of a type have the same text in both dialects.
func printsAlike(t types.Type) bool {
	return t == types.Null || t.IsExact() || t == types.JSON || t == types.Time || logical.IsText(t)
}

// postgresOutput returns the text that PostgreSQL sends to a client.
func postgresOutput(s *logical.Expr) *logical.Expr {
	if printsAlike(s.Type) {
		return cast(s.At, s, types.Text)
	}
	return call(s.At, registry.PostgresText, s)
}

// postgresText is the cast to text. Unlike postgresOutput, it spells out a boolean.
func postgresText(s *logical.Expr) *logical.Expr {
	if s.Type == types.Boolean {
		return cast(s.At, s, types.Text)
	}
	return postgresOutput(s)
}

func postgresJSON(s *logical.Expr) *logical.Expr {
	if printsAlike(s.Type) {
		return s
	}
	return call(s.At, registry.InPostgres+"to_json", s)
}

// postgresCast binds the casts that have another result under Settings.Postgres. It returns nil for any other cast.
func (e *exprBinder) postgresCast(n *syntax.Cast, s *logical.Expr, to types.Type) *logical.Expr {
	parse := func(s *logical.Expr) *logical.Expr { return callAs(s.At, registry.PostgresCast, to, s) }
	hasOwnParser := to == types.Boolean || to == types.Time || to.Kind == types.TimestampKind
	switch {
	case !e.Postgres || s.Type == types.Null:
		return nil
	case to == types.Text:
		return withinLength(checkedCast(postgresText(s), to), n.Type)
	case to.Kind == types.ListKind && len(n.Type.Of[0].Modifiers) > 0 && to.Element() == types.Text:
		refuse(n.Type.Pos(), "cast to text[]", "a list of texts with a length")
	case to.Bare() == types.List(types.Text) && s.Type.Kind == types.ListKind && s.Type.Contains(types.FloatKind, types.IntervalKind, types.StructKind):
		return castByKernel(s.At, postgresOutput(s), to)
	case to == types.Int64 && isSmallInteger(s):
		return retyped(s, to)
	case to == types.Int64 && s.Op == logical.OpText && !n.Try: // It would become a number, which is as narrow as its value.
		return retyped(checkedCast(s, to), to)
	case s.Op == logical.OpText && to.Kind == types.TimestampKind && !hasNanoseconds().MatchString(s.Literal): // It stays visible to the optimizer.
		return nil
	case s.Type == types.Text && hasOwnParser, s.Type.Kind == types.FloatKind && to.Kind == types.DecimalKind:
		if n.Try {
			return tryCast(s, parse)
		}
		return parse(s)
	}
	return nil
}

var hasNanoseconds = lazyregexp.New(`\.\d{7}`)

// withinLength cuts a text to the length of VARCHAR(n) or CHAR(n). The spaces that fill the latter are not kept, because
// PostgreSQL ignores them wherever it compares or converts such a value.
func withinLength(s *logical.Expr, t *syntax.Type) *logical.Expr {
	if len(t.Modifiers) > 0 {
		s = call(s.At, "left", s, logical.IntLiteral(int64(t.Modifiers[0]), s.At))
	}
	if t.Name == "bpchar" {
		return trimSpaces(s).As(types.Opaque(t.Name))
	}
	return s
}

// postgresExtract keeps the fraction of seconds and milliseconds.
func postgresExtract(at offset, part, t *logical.Expr) *logical.Expr {
	seconds := func(unit string) *logical.Expr {
		return call(at, "*", scalarCall(at, "microsecond", []*logical.Expr{t}), numberLiteral(unit, at))
	}
	whole := func() *logical.Expr { return asNumeric(scalarCall(at, "extract", []*logical.Expr{part, t})) }
	isNamed := func(pattern string) *logical.Expr { return call(at, "$matches", part, textLiteral(pattern, at)) }
	switch {
	case part.Op != logical.OpText:
		return choose(isNamed(`(?i)^s(ec.*)?$`), seconds("0.000001"), choose(isNamed(`(?i)^(ms|millis)`), seconds("0.001"), whole()))
	case datePart(part) == "second":
		return seconds("0.000001")
	case datePart(part) == "millisecond":
		return seconds("0.001")
	}
	return whole()
}

// postgresTruncation lets a century and a millennium begin with a year that ends in 1.
func postgresTruncation(at offset, args []*logical.Expr) *logical.Expr {
	part, t, zone := args[0], args[1], args[2:]
	if len(zone) > 0 {
		t = call(at, "$local", zone[0], cast(at, t, types.TimestampTZ))
	}
	year := intervalOfText("1 year", at)
	shifted := call(at, "+", scalarCall(at, "date_trunc", []*logical.Expr{part, call(at, "-", t, year)}), year)
	if len(zone) > 0 {
		shifted = call(at, "$utc", zone[0], shifted)
	}
	switch {
	case part.Op != logical.OpText:
		return choose(call(at, "$matches", part, textLiteral(`(?i)^(c|mils?$|millenn)`, at)), shifted, scalarCall(at, "date_trunc", args))
	case datePart(part) == "century", datePart(part) == "millennium":
		return shifted
	}
	return nil
}

func postgresFormat(at offset, format *logical.Expr, values []*logical.Expr) *logical.Expr {
	const hint = "write a literal with %s, %L and %%, or use printf"
	if format.Op != logical.OpText {
		refuse(format.At, hint, "a computed format")
	}
	var parts []*logical.Expr
	for rest := format.Literal; ; {
		text, directive, found := strings.Cut(rest, "%")
		parts = append(parts, textLiteral(text, at))
		switch {
		case !found:
			return scalarCall(at, "concat", parts)
		case strings.IndexAny(directive, "%sL") != 0:
			refuse(format.At, hint, "this format")
		case directive[0] == '%':
			parts = append(parts, textLiteral("%", at))
		case len(values) == 0:
			fail(at, "pass a value for each %s and %L", "too few arguments for format")
		default:
			parts = append(parts, formatted(values[0], directive[0] == 'L'))
			values = values[1:]
		}
		rest = directive[1:]
	}
}

func formatted(s *logical.Expr, asLiteral bool) *logical.Expr {
	text := postgresOutput(s)
	if asLiteral {
		return coalesce(s.At, call(s.At, "quote_literal", text), textLiteral("NULL", s.At))
	}
	return text
}

// postgresIndex keeps a subscript from counting back from the end of a list.
func (b *binder) postgresIndex(whole, key *logical.Expr) *logical.Expr {
	if !b.Postgres || whole.Type.Kind != types.ListKind || !logical.IsInteger(key.Type) || logical.IsPositive(key) {
		return key
	}
	return choose(compare(key.At, ">", key, logical.IntLiteral(0, key.At)), key, null(key.Type, key.At))
}

// postgresBound keeps a bound of a slice from counting back from the end of a list. least is the bound's lowest value.
func (b *binder) postgresBound(whole, bound *logical.Expr, least int64) *logical.Expr {
	if !b.Postgres || whole.Type.Kind != types.ListKind || logical.IsPositive(bound) {
		return bound
	}
	lowest := logical.IntLiteral(least, bound.At)
	return choose(compare(bound.At, "<", bound, lowest), lowest, bound)
}

// postgresMember binds -> and ->> with a text that DuckDB may take for a path, such as '$ref'. It returns nil for any other operation.
func (b *binder) postgresMember(at offset, name string, whole, key *logical.Expr) *logical.Expr {
	mayBePath := logical.IsText(key.Type) && (key.Op != logical.OpText || strings.IndexAny(key.Literal, "$/") == 0)
	if !b.Postgres || name != "->" && name != "->>" || !logical.IsJSON(whole.Type) || !mayBePath {
		return nil
	}
	if name == "->>" {
		return jsonText(jsonChild(at, whole, key))
	}
	return jsonChild(at, whole, key)
}
