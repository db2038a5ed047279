package matrix

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/runink/runink/tools/differential/exceptions"
)

// failure is a case for which an exception is sought.
type failure struct {
	comparison
	verdict verdict
	op      *operation
	types   []string
	query   string
}

// excuses holds the test of each exception, in the order in which they are tried. Each is as narrow as possible, so that it
// hides no bug.
var excuses = []struct {
	exceptions.Exception
	applies func(failure) bool
}{
	{exceptions.OracleFault, failure.isOracleFault},
	{exceptions.OracleFault, failure.isOracleFaultOnTimes},
	{exceptions.Unspecified, failure.isUnspecified},
	{exceptions.ResultWidth, failure.differsInWidth},
	{exceptions.WideArithmetic, failure.isWideArithmetic},
	{exceptions.DivisionByZero, failure.dividesByZero},
	{exceptions.AsPostgres, failure.followsPostgres},
	{exceptions.Characters, failure.countsCharacters},
	{exceptions.NullArgument, failure.passesNull},
	{exceptions.Nanoseconds, failure.roundsDown},
	{exceptions.JSONText, failure.concernsJSON},
	{exceptions.Range, failure.isOutOfRange},
	{exceptions.StrictFormat, failure.isStrict},
	{exceptions.FloatStatistics, failure.isFloatStatistic},
	{exceptions.QuotedNumber, failure.isLiteralNumber},
	{exceptions.ListDepth, failure.changesDepth},
	{exceptions.Lenient, failure.isLenient},
}

// excuse returns the exception that explains a failure, or None.
func (f failure) excuse() exceptions.Exception {
	for _, e := range excuses {
		if f.verdict != crash && e.applies(f) {
			return e.Exception
		}
	}
	return exceptions.None
}

var patterns sync.Map

func matches(pattern, text string) bool {
	compiled, ok := patterns.Load(pattern)
	if !ok {
		compiled = regexp.MustCompile(pattern)
		patterns.Store(pattern, compiled)
	}
	return compiled.(*regexp.Regexp).MatchString(text)
}

// is reports whether the whole name of the operation matches a regular expression.
func (f failure) is(names string) bool { return matches("^("+names+")$", f.op.name) }

func (f failure) failsWith(pattern string) bool {
	return f.got.status != answered && matches(pattern, f.got.message)
}

func (f failure) differsOnlyIn(normalize func(string) string) bool {
	return f.verdict == wrongValue && same(f.got, f.want(), func(_ string, x, y *string) bool {
		return x == y || x != nil && y != nil && normalize(*x) == normalize(*y)
	})
}

func (f failure) isOracleFault() bool {
	return f.meaning.status == crashed ||
		strings.Contains(f.query, "TIMESTAMP_NS") && (f.is("cast_timestamp_ns") || slices.Contains(f.types, "date_text")) && matches(`' 2024|:\d\d(\.\d+)?[-+]\d\d`, f.query) || // Its other timestamps allow the spaces, and ignore the offset.
		f.is("cast_map.*") && strings.Contains(f.meaning.String(), "invalid") ||
		f.is("cast_uint.*") && f.other.status == absent && strings.HasSuffix(f.got.String(), ` "0"`) && matches(`\(\(|'-0?\.`, f.query) || // It rejects -0.1 before it rounds.
		f.is("make_interval") && f.failsWith("out of range") && matches(`\d{10}|e308|e38`, f.query) || // PostgreSQL 15 wraps around.
		f.is("cast_decimal.*") && matches(`DOUBLE|REAL|\(\(`, f.query) && f.differsOnlyIn(sixDigits) || // It invents digits.
		f.is("op_divide") && strings.Contains(f.query, "INTERVAL") && matches(`\d{7}|\(\(`, f.query) && f.verdict == wrongValue || // Both round a month's share to six places.
		f.is("timezone|at_time_zone") && matches(`'(0001|1[56]\d\d)-`, f.query) && f.other.status != answered || // It lacks the oldest offsets.
		f.is("array_value") && f.differsOnlyIn(strings.NewReplacer("'", "", `\`, "").Replace) || // It prints arrays without quotes.
		f.is("(list|array)_(unique|distinct)|mode") && matches(`(?i)nan.*nan|nan.*\(\(|\(\(.*nan`, f.query) && f.verdict == wrongValue || // Its NaNs differ here.
		strings.Contains(f.query, "< ANY") && strings.Contains(f.query, "[][]") && f.verdict == wrongValue || // It contradicts its own <.
		f.is("op_multiply|to_(milli)?seconds|make_interval") && f.got.typ == "INTERVAL" && matches(`\d{7}\.\d|\d{16}`, f.query) && f.differsByAtMost(0.1) || // Its factor is a float.
		f.is("(list|array)_resize") && strings.Contains(f.query, "': NULL") && f.verdict == wrongValue || // It reads uninitialized memory for a null member.
		f.roundsToWideDecimal() ||
		f.wrapsAround() ||
		f.is("initcap") && matches(`[^[:ascii:]]`, f.query) && f.differsOnlyIn(strings.ToLower) || // PostgreSQL's C locale has no other letters.
		f.acceptsInvalidJSON() ||
		f.is("struct_(has|contains|position|indexof)") && matches(`BOOLEAN|BLOB|INT|DECIMAL|DOUBLE|REAL`, f.query) && strings.Contains(f.query, "VARCHAR") || // It compares texts, unlike its own =.
		f.is("struct_(has|contains|position|indexof)") && strings.Contains(f.query, "TIME ZONE") && strings.Contains(f.query, "TIMESTAMP_NS") || // Its own = fails for these types.
		f.is("uuid_extract_version") && f.want().String() == `UINTEGER "54"` || // It takes the digit f for its character.
		f.is("uuid_extract_timestamp") && strings.Contains(strings.ToLower(f.query), "'f") && f.verdict == wrongValue || // It takes the first bit for a sign.
		f.is(".*_cosine_.*") && strings.Contains(f.got.String(), "nan") && f.verdict == wrongValue || // It clamps NaN to -1.
		f.is("bit_count") && f.differsOnlyIn(strings.NewReplacer("-128", "128").Replace) ||
		f.is("round|trunc") && matches(`Infinity|NaN|e308|-\d{3}`, f.query) && f.verdict == wrongValue // DuckDB gives 0 for an overflow.
}

// roundsToWideDecimal reports whether DuckDB has found a fraction among integers of 38 digits, by rounding it to their type.
func (f failure) roundsToWideDecimal() bool {
	dropsDigits := strings.Contains(f.meaning.typ, "DECIMAL(38,0)") && matches(`DECIMAL\(38,[1-9]`, f.got.typ)
	return (dropsDigits || f.is("(list|array|struct)_(has.*|contains|position|indexof)|contains")) && f.verdict == wrongValue && matches(`DECIMAL\(38,0\)`, f.query) && matches(`[' ]-?\d+\.\d`, f.query)
}

// acceptsInvalidJSON reports whether DuckDB has read a number or a trailing comma that RFC 8259 does not allow.
func (f failure) acceptsInvalidJSON() bool {
	const invalid = `(?i)['"]-?(nan|inf|infinity)['"]|, ?[]}]`
	return f.is("json_valid") && f.verdict == wrongValue && matches(invalid, f.query) ||
		f.other.status != answered && f.failsWith("to JSON") && f.failsWith(invalid)
}

// wrapsAround reports whether DuckDB has checked the range of a float before it rounded, so that 127.9 has become -128.
func (f failure) wrapsAround() bool {
	source := quotedFloat.FindStringSubmatch(f.query)
	if !f.is("cast_u?int.*") || source == nil || f.got.status == answered && !f.got.isNull() || len(f.meaning.values) != 1 || f.meaning.isNull() {
		return false
	}
	x, errX := strconv.ParseFloat(source[1], 64)
	y, errY := strconv.ParseFloat(*f.meaning.values[0], 64)
	return errX == nil && errY == nil && x > 1 && y <= 0
}

func (f failure) isUnspecified() bool {
	if matches(`DISTINCT x.*-nan`, f.query) && f.verdict == wrongValue && strings.Contains(f.meaning.String(), "-nan") { // DuckDB compares their texts.
		return true
	}
	choosesAmongEquals := f.is("min|max|mode|greatest|least|quantile(_disc)?|percentile_disc") && strings.Contains(f.got.typ, "INTERVAL") && f.differsOnlyIn(intervalLengths)
	if choosesAmongEquals || f.is("arg_?(min|max).*|(min|max)_by") && f.verdict == wrongValue && f.hasTie() {
		return true
	}
	return (f.op.volatile || f.is("approx_count_distinct")) && f.verdict == wrongValue || f.is("(list|array)_(distinct|intersect)|.*grade_up") && f.differsOnlyIn(sortTokens) ||
		f.differsOnlyIn(strings.NewReplacer("-nan", "nan").Replace) || f.is("signbit") && matches(`^SELECT signbit\(\(.* [%/] `, f.query) && f.verdict == wrongValue ||
		f.verdict == wrongType && sortTokens(withoutWidths(f.got.typ)) == sortTokens(withoutWidths(f.meaning.typ)) && strings.Contains(f.got.typ, "STRUCT") && !f.differsInWidth()
}

var (
	integerType   = regexp.MustCompile(`\bU?(TINYINT|SMALLINT|INTEGER|BIGINT|HUGEINT)\b|DECIMAL\(\d+,0\)`)
	decimalDigits = regexp.MustCompile(`DECIMAL\(\d+,`)
	leadingOnes   = regexp.MustCompile(`^(1{24,}|F{6,})`)
)

func withoutWidths(typ string) string {
	typ = integerType.ReplaceAllString(typ, "BIGINT")
	return strings.NewReplacer("FLOAT", "DOUBLE", "TIMESTAMP_NS", "TIMESTAMP").Replace(decimalDigits.ReplaceAllString(typ, "DECIMAL(38,"))
}

func (f failure) differsInWidth() bool {
	if f.is("bit_count") && f.verdict == wrongValue { // A negative number has more ones in a wider type.
		return matches(`^SELECT bit_count\(\(`, f.query) && matches(`"(3[3-9]|[45]\d|6[0-4])"`, f.got.String())
	}
	if f.is("(to_)?(bin|binary|hex)") && matches(`^SELECT \w+\(\(`, f.query) { // It also has more leading ones.
		return f.differsOnlyIn(func(digits string) string { return leadingOnes.ReplaceAllString(digits, "-") })
	}
	if f.meaning.status == refused && strings.Contains(f.query, "REAL") && strings.HasPrefix(f.got.typ, "DOUBLE") && f.verdict == wrongValue {
		asReal := f.got // PostgreSQL takes 1e3 for a decimal, and so keeps the real.
		asReal.typ = "FLOAT"
		return alike(asReal, f.other)
	}
	if f.is("typeof") {
		return f.differsOnlyIn(withoutWidths) || matches(`NULL[^ ]|key`, f.query+f.got.String())
	}
	return f.verdict == wrongType && !f.is("cast_.*") &&
		(withoutWidths(f.got.typ) == withoutWidths(f.meaning.typ) || f.got.isNull() || f.is("floor|ceil|ceiling|round|trunc|date_?part|array_value|array_cross_product|lag|lead|(list|array)_resize") ||
			strings.HasPrefix(f.got.typ, "DECIMAL") && f.meaning.typ == "DOUBLE" && f.is("op_(add|subtract|multiply|modulo)|mod"))
}

func (f failure) isWideArithmetic() bool {
	if f.is("sum|list_sum|quotient_of_sum") {
		return f.failsWith("overflow|int64|64 bits") && !strings.Contains(f.query, "HUGEINT")
	}
	isNarrow := matches(`^(U?(TINYINT|SMALLINT|INTEGER)|FLOAT)$`, f.want().typ)
	return f.is("op_(add|subtract|multiply|divide|modulo|sign|bits|shift)|mod") && f.verdict == wrongValue &&
		(f.want().typ == "FLOAT" || f.is("op_shift") && isNarrow || f.is("op_(sign|bits)") && strings.HasPrefix(f.want().typ, "U"))
}

func (f failure) dividesByZero() bool {
	return f.is("op_modulo|op_divide|mod") && f.meaning.isNull() && (f.failsWith("zero") || f.verdict == wrongValue && matches("inf|nan", f.got.String()))
}

func (f failure) followsPostgres() bool {
	if f.is("lag|lead") && f.other.status == refused && f.failsWith("cannot convert") { // DuckDB converts a default only if it is used.
		return true
	}
	if f.is("substring|substr") && f.failsWith("must not be negative") || f.is("decode") && f.failsWith("encoding/hex") {
		return true
	}
	keepsPlaces := strings.Contains(f.meaning.typ, "DECIMAL(38,") && strings.Contains(f.got.typ, "DECIMAL(38,") // DuckDB drops some to make room.
	isRounded := f.verdict == wrongValue && f.got.typ != f.meaning.typ && f.differsByAtMost(0.5)
	if (f.verdict == wrongType || isRounded) && keepsPlaces && !f.is("cast_.*") && (f.other.status != answered || alike(f.got, f.other)) {
		return true
	}
	if f.is("op_concat") && f.verdict == wrongType && f.got.typ == f.other.typ { // A literal takes the type of the other operand.
		return alike(f.got, f.other)
	}
	if f.verdict != wrongValue || f.is("op_divide|op_order|like|similar_to") || f.comparesReal() { // These must have DuckDB's meaning.
		return false
	}
	printsBinary := matches("BLOB|unhex|from_hex|unbin|from_b|encode", f.query) && matches(`VARCHAR|JSON|INTERVAL`, f.got.typ) && strings.Contains(f.got.String(), `\x`)
	// PostgreSQL may lack the name or an inner call. It checks the same code in other cases.
	isUnchecked := f.other.status != answered && f.is("substring|substr|regex_search|corr|regr_.*|(str|string)_split_regex|regexp_split_to_array")
	joinsOnlyNulls := f.is("array_to_string") && f.other.status == refused && f.want().isNull() && f.got.String() == `VARCHAR ""`
	hasNullSeparator := f.is("string_agg|listagg|group_concat") && f.other.status != answered && slices.Contains(f.want().values, nil) && matches(`, (CAST\()?NULL`, f.query)
	failsToo := f.is("cast_.*") && strings.HasPrefix(f.query, "SELECT TRY_CAST") && f.other.status == rejected && strings.Contains(f.got.String(), "NULL")
	hasOtherType := withoutWidths(f.got.typ) != withoutWidths(f.meaning.typ) || lostInParquet.MatchString(f.meaning.typ) && matches(`DOUBLE|REAL|STRUCT`, f.query)
	keepsDefault := f.is("lag|lead|(list|array)_resize") && f.other.status != answered && hasOtherType // DuckDB rounds it to the column's type.
	// DuckDB gives the elements of a written list a common type before it casts them.
	castsEachElement := f.is("cast_list_text") && f.other.status != answered && strings.HasPrefix(f.query, "SELECT CAST((ARRAY[")
	return castsEachElement || printsBinary || isUnchecked || joinsOnlyNulls || hasNullSeparator || failsToo || keepsDefault || alike(f.got, f.other)
}

// comparesReal reports whether a REAL is compared with another value, which each dialect does in its own way.
func (f failure) comparesReal() bool {
	return f.is("op_rounded") || f.is("op_(equal|less|distinct|in)") && slices.Contains(f.types, "float32")
}

func (f failure) countsCharacters() bool {
	return f.is("upper|ucase") && f.differsOnlyIn(strings.NewReplacer("ẞ", "ß").Replace) ||
		f.is("levenshtein|editdist3|reverse") && f.verdict == wrongValue && matches(`[^[:ascii:]]`, f.query)
}

func (f failure) passesNull() bool {
	return matches(`(?s)\(parse_(filename|dirname|dirpath|path)\(.*NULL`, f.query) && f.verdict == wrongValue ||
		f.got.isNull() && strings.Contains(f.query, "NULL") &&
			f.is("date_add|op_add") && strings.HasSuffix(f.want().typ, "[]") ||
		f.got.isNull() && strings.Contains(f.query, "NULL") && f.is("parse_(filename|dirname|dirpath|path)|regexp_extract|regexp_split_to_array|(str|string)_split_regex|op_any|array_to_string|generate_series") ||
		f.is("(list|array)_(cat|concat)") && f.meaning.typ == `"NULL"` || f.is("op_any") && f.got.isNull() && f.other.status != answered ||
		f.want().isNull() && matches(`\(NULL\)|NULL AT|NULL\)? AT`, f.query)
}

func (f failure) roundsDown() bool {
	return f.verdict == wrongValue && !f.is("op_(equal|less|distinct|between|in|case|list|struct|identity|order|group)") &&
		matches(`:\d\d\.\d{9}|make_timestamp_ns\(.*\)\)`, f.query)
}

var jsonSpellings = strings.NewReplacer("+00:00", "+00", " +", " ", "months", "mon", "month", "mon", "mons", "mon", "days", "day", "years", "year",
	`:"Infinity"`, ":Infinity", `:"-Infinity"`, ":-Infinity", `:"NaN"`, ":NaN") // DuckDB writes these as numbers, which JSON forbids.

// isSameJSON ignores how times, intervals and floats are written.
func isSameJSON(_ string, x, y *string) bool {
	if x == nil || y == nil {
		return x == y
	}
	words := func(text string) []string {
		return tokens(isoTime.ReplaceAllString(jsonSpellings.Replace(text), "$1 "))
	}
	return slices.EqualFunc(words(*x), words(*y), func(a, b string) bool {
		return a == b || (fraction.MatchString(a) || fraction.MatchString(b)) && sameUpToSixDigits(a, b)
	})
}

var fraction = regexp.MustCompile(`-?\d+(\.\d+(e[-+]?\d+)?|e[-+]?\d+)`)

func sameUpToSixDigits(a, b string) bool {
	round := func(text string) string {
		if x, err := strconv.ParseFloat(text, 64); err == nil {
			return strconv.FormatFloat(float64(float32(x))+0, 'g', 6, 64)
		}
		return text
	}
	return round(a) == round(b) || fraction.ReplaceAllStringFunc(a, round) == fraction.ReplaceAllStringFunc(b, round)
}

func (f failure) concernsJSON() bool {
	if !matches("(?i)json|->", f.query) {
		return false
	}
	isTextForDuckDB := f.is("(array|list)_(extract|element|slice)|subscript") && f.meaning.typ == "VARCHAR"
	isLabel := f.is("json_valid") && strings.Contains(f.query, "ENUM") // DuckDB makes it a JSON string.
	isConversion := f.is("cast_(u?int|struct|list|map|binary).*|cast_time|jsonb_array_length") && !alike(f.meaning, f.other)
	losesNull := f.verdict == wrongValue && strings.Contains(f.query, "CAST('null' AS JSON)") && matches(`\[(NULL, )?(x\d|CAST\('null')|ROW\(`, f.query)
	ordersWithList := f.is("greatest|least") && f.failsWith("to a list or a struct")
	countsBoolean := f.other.status != answered && f.failsWith(`"(true|false)" to a number`) // PostgreSQL refuses that cast too.
	return isTextForDuckDB || countsBoolean || ordersWithList || isLabel || isConversion || losesNull || f.failsWith(`nested value|(by|comparing) JSON|not defined for json|distinct JSON`) || (strings.Contains(f.got.typ, "JSON") || f.is("json.*")) && f.verdict == wrongValue && same(f.got, f.want(), isSameJSON)
}

var isoTime = regexp.MustCompile(`(-\d\d)T`)

// isLiteralNumber reports whether a string literal is a number of another type than the other operand's.
func (f failure) isLiteralNumber() bool {
	hasNumber := slices.Contains(f.types, "number_text") || slices.Contains(f.types, "date_text") && strings.HasPrefix(f.got.typ, "DOUBLE") // such as '-Infinity'
	asDouble := f.got
	asDouble.typ = "DOUBLE"
	return f.is("op_.*|coalesce|ifnull|nullif|greatest|least|if|deep_nesting") && hasNumber && f.got.status == answered &&
		(f.other.status != answered || f.verdict == wrongType && alike(f.got, f.other) || (f.verdict == wrongType || alike(asDouble, f.want())) && matches(`'(nan|inf|1e2)'`, f.query))
}

func (f failure) changesDepth() bool {
	return f.is("cardinality") && strings.Contains(f.query, "[][]") ||
		matches(`unnest\(.*\[\]\[\]`, f.query) && f.meaning.isNull() && f.failsWith(`\[\]`) || // PostgreSQL unnests all levels, and DuckDB does not check a null.
		f.failsWith(`\[\]\[\].*\w\[\]([^[]|$)|\w\[\] .*\[\]\[\]|to \w+\[\](\n|$)`) && strings.Contains(f.query, "[][]")
}

func (f failure) isOutOfRange() bool {
	return matches(`\d{39}`, f.query+f.want().String()) && (f.got.status == rejected || f.got.isNull()) ||
		f.failsWith(`outside the years|38 digits|(\d{5}|: -\d+)-\d\d-\d\d .* is not a valid time`) ||
		f.failsWith("the date is out of range") && matches(`\d{7}-\d\d-\d\d`, f.want().String()) ||
		matches(`\d{38}`, f.query) && f.failsWith(`to DECIMAL\(38,[1-9]`) || // It keeps the places of another operand.
		strings.Contains(f.query, "TIMESTAMP_NS") && f.failsWith("encode .* out of range")
}

func (f failure) isStrict() bool {
	isAmbiguous := f.verdict == wrongRejection && strings.Contains(f.meaning.message, "Could not choose a best candidate") // Only PostgreSQL guesses the literal's type.
	// DuckDB ignores the text after a date. PostgreSQL reads three digits as seconds, although they may be milliseconds.
	hasMalformedClock := f.failsWith(`:\d\d:\d{3}`) || f.other.status != answered && f.failsWith(`:\d\d:\d\d.+" to a date`)
	// PostgreSQL skips punctuation in an interval, and reads hexadecimal floats, on and off. DuckDB does not convert an unused text.
	isUnusedText := f.is("op_case|op_any") && f.failsWith(`"([$/]|0x).*" is not a valid|"(on|off)" to BOOLEAN`)
	return isAmbiguous || hasMalformedClock || isUnusedText || !alike(f.meaning, f.other) && f.failsWith(`must have no months|is not a unit of time|is not one of|this date part|date_diff with|is not a valid time|format|matches an empty text|parsing regexp|step of a series|JSON path|has no group|the encoding must|is not defined for -?[\dI+]`) ||
		f.is("json_(arrow|extract.*|exists|array_length|keys)") && strings.Contains(f.query, "''") || f.is("(try_)?strptime") && matches(`(?i)'(epoch|-?infinity| .*)'`, f.query) || f.is("to_char") && strings.Contains(f.query, "''") ||
		f.failsWith("backslash in the replacement|has no unit|SIMILAR TO with|ends with its escape character")
}

func (f failure) isFloatStatistic() bool {
	isExtreme := matches(`Infinity|NaN|'-?(inf|nan)'|e\+?30?8|e-(32[34]|45)|\d{12}`, f.query)
	return f.is("(list|array)_.*(distance|product|similarity)") && f.meaning.typ == "FLOAT" && f.verdict == wrongValue ||
		f.is("avg|mean|corr|covar_.*|stddev.*|var.*|regr_.*|median|(quantile|percentile)_cont|width_bucket") && (isExtreme || f.verdict == wrongType || f.isCancellation()) ||
		f.is("median|quantile_cont") && strings.HasPrefix(f.meaning.typ, "DECIMAL") && f.differsByAtMost(lastDigit(f.meaning.typ)) ||
		f.is("sum|list_sum") && f.got.typ == "DOUBLE" && f.differsByAtMost(max(f.roundingOfSum(), 1e-15)) ||
		f.is("corr|covar_.*|stddev.*|var.*|regr_.*|median|(quantile|percentile)_cont") && f.differsByAtMost(1e-12) || // A rounding error remains in place of 0.
		f.is("regr_intercept") && matches(`\d{10}`, f.query) && f.differsByAtMost(1e-6) ||
		f.is("median") && f.got.typ == "INTERVAL" && f.verdict == wrongValue || // DuckDB takes the lower one of the two in the middle.
		f.is("avg|mean") && matches("INTERVAL|TIME", f.got.typ) && f.differsByAtMost(2e-6) ||
		f.is("op_power|pow|power") && f.differsOnlyIn(func(text string) string { return text[:min(len(text), 8)] })
}

// isCancellation reports whether the inputs have large numbers, and only the later digits of the result differ. Those
// depend on the order of the additions.
func (f failure) isCancellation() bool {
	const agreement = 1e-7
	return f.verdict == wrongValue && matches(`\d{5}`, f.query) && same(f.got, f.want(), func(_ string, x, y *string) bool {
		return x == y || x != nil && y != nil && (sameNumber(*x, *y, agreement) || isNearZero(*x) && isNearZero(*y))
	})
}

// isNearZero reports whether a number may be the rounding error that remains in place of 0.
func isNearZero(text string) bool {
	x, err := strconv.ParseFloat(text, 64)
	return err == nil && math.Abs(x) <= 1e-12
}

func (f failure) isLenient() bool {
	isLimit := f.other.status != rejected || matches(`(smallint|integer|value) out of range|null character|is not implemented|malformed array literal: "\[`, f.other.message)
	hasOwnText := f.is("concat|concat_ws|op_concat|quote_literal|format|array_to_string") && f.meaning.status == refused && f.verdict == wrongValue && matches(`\[|STRUCT|BOOLEAN`, f.query)
	keepsFraction := f.is("op_divide") && f.meaning.status == refused && integerType.MatchString(f.other.typ) && f.differsByAtMost(1)
	subtractsInterval := f.is("op_subtract") && f.verdict == wrongAnswer && strings.Contains(f.meaning.message, "STRING_LITERAL") && strings.HasPrefix(f.got.typ, "TIMESTAMP")
	return hasOwnText || keepsFraction || subtractsInterval || f.verdict == wrongAnswer && isLimit && !f.is("cast_.*")
}
