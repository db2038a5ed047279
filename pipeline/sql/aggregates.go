package sql

import (
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// aggregateFunctions maps SQL's aggregate functions to those of the engine.
var aggregateFunctions = map[string]string{
	"count": "count", "sum": "sum", "avg": "mean", "min": "min", "max": "max", "bool_and": "min", "bool_or": "max", "count_if": "sum", "countif": "sum",
	"stddev_samp": "stddev", "stddev_pop": "stddev_pop", "variance": "variance", "var_samp": "variance", "var_pop": "variance_pop",
	"corr": "corr", "covar_samp": "covariance", "covar_pop": "covariance_pop",
	"any_value": "first", "first": "first", "arbitrary": "first", "last": "last",
	"min_by": "min_by", "arg_min": "min_by", "argmin": "min_by", "arg_min_null": "min_by", "max_by": "max_by", "arg_max": "max_by", "argmax": "max_by", "arg_max_null": "max_by",
	"list": "list", "array_agg": "list", "string_agg": "string_agg", "listagg": "string_agg", "group_concat": "string_agg",
	"median": "percentile", "quantile_cont": "percentile", "percentile_cont": "percentile",
	"quantile": "percentile_disc", "quantile_disc": "percentile_disc", "percentile_disc": "percentile_disc", "mode": "mode",
}

// keepsNulls lists the functions for which null is a value.
var keepsNulls = []string{"first", "arbitrary", "last", "list", "array_agg", "arg_min_null", "arg_max_null"}

// callBuilder assembles a call of the engine, whose options can have expressions too.
type callBuilder struct {
	function string
	parts    []string // the templates of its arguments and options
	args     []*logical.Expr
	typ      types.Type
	nullable bool
	encoded  types.Type    // if set, the engine collects the texts of elements of this type
	fraction *logical.Expr // if set, the result is this percentile of those elements
	sortable types.Type    // if set, the engine chooses among the registry.Sortable texts of this type
	unit     *logical.Expr // if set, the engine's result counts this last digit of a decimal
}

// finish returns the value of the call, given the engine's result.
func (c *callBuilder) finish(s *logical.Expr) *logical.Expr {
	if c.encoded != types.Null {
		s = callAs(s.At, registry.Decode, types.List(c.encoded), s)
	}
	if c.fraction != nil {
		return call(s.At, registry.Percentile, s, c.fraction)
	}
	if c.sortable != types.Null {
		return callAs(s.At, registry.FromSortable, c.sortable, s)
	}
	if c.unit == nil {
		return s
	}
	return callAs(s.At, "$from_units", types.Decimal(types.MaxDigits, int(c.unit.Type.Scale)), call(s.At, "floor", s), c.unit)
}

// placeholder returns the text that stands for a value in a part.
func (c *callBuilder) placeholder(value *logical.Expr) string {
	c.args = append(c.args, value)
	return "{" + strconv.Itoa(len(c.args)-1) + "}"
}

func (c *callBuilder) addValues(values ...*logical.Expr) {
	for _, v := range values {
		c.parts = append(c.parts, c.placeholder(v))
	}
}

func (c *callBuilder) addOption(key, value string) { c.parts = append(c.parts, key+"="+value) }

func (c *callBuilder) addOrder(orderings []ordering) {
	var keys []string
	for _, o := range orderings {
		o.value = ranked(o.value)
		sortable(o.value)
		if o.nullsFirst && o.value.Nullable() {
			keys = append(keys, "-"+c.placeholder(isNull(o.value)))
		}
		if o.hasNaNFirst() {
			keys = append(keys, "-"+c.placeholder(nanFlag(o.value)))
		}
		keys = append(keys, map[bool]string{true: "-"}[o.descending]+"("+c.placeholder(o.value)+")")
	}
	if len(keys) > 0 {
		c.addOption("by", "["+strings.Join(keys, ", ")+"]")
	}
}

func (c *callBuilder) result(name string) logical.Result {
	r := logical.Result{Column: &logical.Column{Hint: name, Type: c.typ, Nullable: c.nullable}, Function: c.function, Args: c.args}
	if slices.ContainsFunc(c.parts, func(part string) bool { return part[0] != '{' }) {
		r.Function += "(" + strings.Join(c.parts, ", ") + ")"
	}
	return r
}

// comparableValues refuses values that the engine cannot sort or group.
func comparableValues(values ...*logical.Expr) {
	for _, v := range values {
		if needsKey(v.Type) {
			refuse(v.At, "group or number the values in a subquery", "this aggregate of %s", typeName(v.Type))
		}
		groupable(v.At, []*logical.Column{{Hint: v.Label(), Type: v.Type}})
	}
}

func sortable(s *logical.Expr) {
	checkNative(s.At, s.Type, canSort)
	comparableValues(s)
}

func (e *exprBinder) orderings(list []syntax.Ordering) (orderings []ordering) {
	for _, by := range list {
		orderings = append(orderings, e.orderingOf(by, e.bindKey(by.Value)))
	}
	return orderings
}

// filterOf returns the condition on the rows of an aggregate, or nil.
func (e *exprBinder) filterOf(f *syntax.Call) *logical.Expr {
	conditions := slices.Clip(e.cell)
	if f.Filter != nil {
		conditions = append(conditions, condition("FILTER", e.bind(f.Filter)))
	}
	if len(conditions) == 0 {
		return nil
	}
	return logical.And(conditions...)
}

// aggregateBinder binds one call of an aggregate function.
type aggregateBinder struct {
	callBuilder
	logical.Settings
	name   string // in SQL
	at     offset
	values []*logical.Expr
	order  []ordering
}

// aggregateOf binds a call of an aggregate function, apart from its window.
func (e *exprBinder) aggregateOf(f *syntax.Call, name string) *callBuilder {
	a := &aggregateBinder{function: aggregateFunctions[name], nullable: name != "count", Settings: e.Settings, name: name, at: f.Pos(), order: e.orderings(f.OrderBy)}
	if name == "count" && f.Distinct && len(f.Args) == 1 && len(rowValues(f.Args[0])) > 1 {
		a.values, a.typ = e.row(f.Args[0]), types.Int64
	} else {
		a.values = e.bindAll(f.Args)
		a.checkClauses(f)
		a.checkTypes()
	}
	if name == "count" && f.Distinct {
		a.values = slicesx.Map(a.values, keyOf)
	}
	a.addValues(a.values...)
	if f.Distinct {
		a.addDistinct()
	}
	if slices.Contains(keepsNulls, name) && !f.IgnoreNulls {
		a.addOption("nulls", "keep")
	}
	if a.function == "percentile_disc" || slices.Contains(expr.OrderedAggregates, a.function) {
		a.addOrder(a.order)
	}
	if filter := e.filterOf(f); filter != nil {
		for i, arg := range a.args {
			if arg.CanFail { // It may be computed in an earlier step, and must not fail for the other rows.
				a.args[i] = choose(filter, arg, null(arg.Type, a.at))
			}
		}
		a.addOption("where", a.placeholder(filter))
	}
	return &a.callBuilder
}

// checkClauses checks the number of arguments and their order, and fills in those that are implicit.
func (a *aggregateBinder) checkClauses(f *syntax.Call) {
	switch needsGroup := strings.HasPrefix(a.name, "percentile_"); {
	case f.WithinGroup && (needsGroup || a.name == "mode") && len(a.order) == 1:
		a.values = slices.Insert(a.values, 0, a.order[0].value)
	case f.WithinGroup || needsGroup:
		fail(a.at, "write percentile_cont(0.9) WITHIN GROUP (ORDER BY x); only percentile_cont, percentile_disc and mode take this form", "wrong or missing WITHIN GROUP for %s", a.name)
	case len(a.order) > 0 && (strings.HasSuffix(a.function, "_by") || strings.HasPrefix(a.function, "percentile")):
		refuse(a.at, "use first(x ORDER BY …), or a percentile with WITHIN GROUP", "ORDER BY in a call of %s", a.name)
	case a.name == "median":
		a.values = append(a.values, &logical.Expr{Op: logical.OpNumber, Literal: "0.5"})
	case a.function == "string_agg" && len(a.values) == 1:
		a.values = append(a.values, textLiteral(",", a.at))
	}
	want := 1
	if slices.Contains([]string{"corr", "covariance", "covariance_pop", "min_by", "max_by", "string_agg", "percentile", "percentile_disc"}, a.function) {
		want = 2
	}
	if len(a.values) != want && (a.name != "count" || len(a.values) > 0) {
		fail(a.at, seeManual, "wrong number of arguments for %s", a.name)
	}
	for _, o := range a.order {
		if f.Distinct && !slices.ContainsFunc(a.values, o.value.Equal) {
			fail(o.value.At, "sort by the argument", "with DISTINCT, ORDER BY can use only the arguments of the call")
		}
	}
}

// checkTypes converts the arguments, and determines the type of the result.
func (a *aggregateBinder) checkTypes() {
	switch a.name {
	case "count":
		a.typ = types.Int64
		return
	case "bool_and", "bool_or":
		a.values[0] = condition(a.name, a.values[0])
	case "count_if", "countif":
		a.values[0] = cast(a.at, condition(a.name, a.values[0]), types.Int64)
	case "median":
		if kind := expr.KindFor(a.values[0].Type); kind == expr.String && a.values[0].Type != types.Interval || kind == expr.Bool || kind == expr.JSON {
			a.function = "percentile_disc"
		}
	}
	if strings.HasPrefix(a.function, "percentile") {
		a.setFraction()
	}
	if t := a.values[0].Type; a.function == "percentile" && (t.HasDate() || t == types.Time || t == types.Interval || t == types.Duration) {
		a.interpolateTimes()
	}
	const maxScale = 6 // With more places, ordinary values have too many digits, and the result stays a float.
	if scale := int(a.values[0].Type.Scale); a.values[0].Type.Kind == types.DecimalKind && scale <= maxScale && (a.name == "median" && scale > 0 || a.name == "quantile_cont") {
		a.interpolateUnits(scale)
	}
	if t := a.values[0].Type; (t.Kind == types.EnumKind || needsKey(t)) && (a.function == "min" || a.function == "max") {
		a.function += "_by"
		a.values = append(a.values, a.values[0])
		a.order = nil
	}
	if a.choosesByKey() {
		a.sortable = logical.VisibleType(a.values[0].Type)
		a.values[0] = call(a.at, registry.Sortable, a.values[0])
	}
	switch a.typ = logical.OrInt(a.values[0].Type); a.function {
	case "first", "last":
	case "mode": // The order only breaks ties.
		comparableValues(a.values[0])
		sortable(ranked(a.values[0]))
	case "min", "max", "percentile_disc":
		sortable(a.values[0])
	case "min_by", "max_by":
		a.values[1] = ranked(a.values[1])
		sortable(a.values[1])
	case "string_agg":
		if a.Postgres && a.values[0].Type == types.Binary {
			refuse(a.at, "cast the values to text", "string_agg of binary values, which gives a binary value in PostgreSQL,")
		}
		if a.values[1].Op == logical.OpNull { // As in PostgreSQL. DuckDB gives null.
			a.values[1] = textLiteral("", a.values[1].At)
		}
		if a.values[1].Op != logical.OpText {
			refuse(a.values[1].At, "write a text in quotes", "this separator")
		}
		a.values[0], a.typ = cast(a.at, a.values[0], types.Text), types.Text
	case "list":
		a.setListType()
	case "sum":
		a.setSumType()
	default:
		if a.typ = types.Float64; slices.ContainsFunc(a.values, func(v *logical.Expr) bool { return !logical.OrInt(v.Type).IsNumber() }) {
			mismatch(a.at, "function "+a.name, a.values...)
		}
	}
}

// choosesByKey reports whether a mode or a percentile is taken of values that the engine cannot sort.
func (a *aggregateBinder) choosesByKey() bool {
	t := a.values[0].Type
	if a.function == "mode" { // Equal intervals can have different texts.
		return needsKey(t) && !t.Contains(types.IntervalKind)
	}
	return a.function == "percentile_disc" && (needsKey(t) || t.Kind == types.EnumKind)
}

// interpolateUnits makes a percentile of decimals keep their scale and drop further digits, as it does in DuckDB. The
// engine interpolates floats, so it gets whole numbers of the last digit, which floats hold exactly.
func (a *aggregateBinder) interpolateUnits(scale int) {
	power := types.Power(scale)
	unit := textLiteral(new(big.Rat).SetFrac(big.NewInt(1), power).FloatString(scale), a.at)
	a.unit = callAs(a.at, "$decimal", types.Decimal(plan.MaxDigits, scale), unit, logical.IntLiteral(int64(scale), a.at))
	units := callAs(a.at, "$to_units", types.Int64, a.values[0], textLiteral(power.String(), a.at))
	a.values[0] = callAs(a.at, "$check_units", types.Int64, units)
}

// interpolateTimes makes a percentile of times or intervals collect them.
func (a *aggregateBinder) interpolateTimes() {
	value := a.values[0]
	switch value.Type {
	case types.Date:
		value = cast(a.at, value, types.Timestamp)
	case types.Duration:
		value = cast(a.at, value, types.Interval)
	}
	a.function = "list"
	a.fraction = numberLiteral(a.values[1].Spelling, a.at)
	a.values = []*logical.Expr{value}
	a.order = nil
}

// setListType encodes the values that the engine cannot collect.
func (a *aggregateBinder) setListType() {
	element := a.typ
	if element != types.Boolean && element != types.UUID && !logical.IsText(element) && (!element.IsNumber() || registry.IsHeldAsDecimal(element) || element.IsBig()) {
		a.values[0] = call(a.at, registry.Encode, a.values[0])
		a.encoded = a.values[0].Call.Params[0]
		element = types.Text
	}
	if element == types.Uint(64) {
		element = types.Int64
	}
	a.typ = types.List(element)
	a.typ.Carrier = logical.Carrier{PlanType: expr.NestedType(logical.ShapeOf(logical.ListOf(element)))}
}

func (a *aggregateBinder) setSumType() {
	switch t := a.typ; {
	case t == types.Boolean:
		a.values[0] = cast(a.at, a.values[0], types.Int64)
		a.typ = types.Int64
	case logical.IsInteger(t):
		a.typ = types.Int64
	case t.Kind == types.FloatKind:
		a.typ = types.Float64
	case t.Kind == types.DecimalKind:
		a.typ = types.Decimal(types.MaxDigits, int(t.Scale))
	case t != types.Duration && t != types.Int(128):
		mismatch(a.at, "function "+a.name, a.values...)
	}
}

// setFraction makes the second argument of a percentile a plain number, and drops an order that the engine does not need.
func (a *aggregateBinder) setFraction() {
	one := big.NewRat(1, 1)
	fraction, ok := new(big.Rat).SetString(a.values[1].Literal)
	if !ok && a.values[1].Type.IsNumber() {
		word, isKnown := logical.EvaluateWord(cast(a.at, a.values[1], types.Float64))
		fraction = types.Float64.Rat(math.Float64frombits(uint64(word)))
		ok = isKnown && fraction != nil
	}
	if !ok || fraction.Sign() < 0 || fraction.Cmp(one) > 0 {
		refuse(a.values[1].At, "write one number from 0 to 1", "this fraction")
	}
	if len(a.order) == 0 || !a.order[0].descending {
		a.order = nil
	} else if a.function == "percentile" {
		fraction.Sub(one, fraction)
	}
	f, _ := fraction.Float64()
	a.values[1] = logical.Constant(strconv.FormatFloat(f, 'g', -1, 64), types.Float64, a.at)
}

func (a *aggregateBinder) addDistinct() {
	if slices.Contains([]string{"min", "max", "first", "min_by", "max_by"}, a.function) {
		return
	}
	if a.encoded.Contains(types.JSONKind) { // Equal values can have different texts.
		refuse(a.at, "collect a member, or their texts", "a list of distinct %s values", a.encoded)
	}
	comparableValues(a.values...)
	switch a.function {
	case "count":
		a.function = "count_distinct"
	case "last", "mode", "percentile_disc", "corr", "covariance", "covariance_pop":
		refuse(a.at, "remove the duplicates in a subquery", "DISTINCT in a call of %s", a.name)
	default:
		a.addOption("distinct", "true")
	}
}
