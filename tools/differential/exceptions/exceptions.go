// Package exceptions is the one list of behaviours that the generators do not count as failures. It has at most 20
// entries. A bug does not belong here, but in a file of known failures (package known).
package exceptions

import (
	"fmt"
	"strings"
)

// Exception is a behaviour in which Runink may differ from its oracle. The generators decide which cases show it.
type Exception int

// The exceptions. The variable reasons describes them.
const (
	None Exception = iota
	WideArithmetic
	ResultWidth
	DivisionByZero
	AsPostgres
	InBothDialects
	Characters
	NullArgument
	UncheckedCall
	Nanoseconds
	Lenient
	StrictFormat
	JSONText
	Range
	FloatStatistics
	QuotedNumber
	ListDepth
	Unspecified
	OracleFault
	ReportedGuess
	BeyondSample
	count
)

var reasons = [count]string{
	WideArithmetic:  "arithmetic and sums have 64 bits unless an operand has more, because released queries rely on it",
	ResultWidth:     "only columns and casts have narrow types: any other number has the widest type of its kind, and rounding an integer gives an integer",
	DivisionByZero:  "an exact division by zero is an error, as in PostgreSQL, because DuckDB's null hides bad data",
	AsPostgres:      "where the databases differ in an edge case, as in substring, ~, corr and casts of text, the result may be PostgreSQL's",
	InBothDialects:  "PostgreSQL's dialect gives a quotient a fixed scale, as a column needs; it computes powers and statistics in doubles, gives an infinite time no parts, does not make a struct of nulls null, unnests structs into one column, and indexes only the arrays of JSON",
	Characters:      "text functions work on code points with Unicode's simple case mapping, where DuckDB uses bytes, graphemes or a capital ß",
	NullArgument:    "a null argument gives null, where DuckDB ignores it or gives an empty value",
	UncheckedCall:   "a call may fail if the databases answer it only for nulls, for which they skip their checks",
	Nanoseconds:     "a function of a timestamp rounds down, where DuckDB rounds nanoseconds to the nearest microsecond, or towards 1970",
	Lenient:         "a function that is not a cast may answer where the databases have no such overload, or a limit of their own",
	StrictFormat:    "a format, a unit or a pattern that is incomplete, or that only one database tolerates, is an error, because its meaning is a guess",
	JSONText:        "JSON has no equality or order, on which the databases disagree; its numbers keep their digits; and its null within a list is SQL's",
	Range:           "no value has more than 38 digits, a timestamp that is built from numbers lies in the years 0 to 9999, and one with nanoseconds keeps them and their range",
	FloatStatistics: "a sum of floats, a mean, a variance, a power or a percentile is computed in floats, whose overflow and last digits depend on the algorithm",
	QuotedNumber:    "a number in quotes keeps its value next to an integer, where DuckDB rounds it and PostgreSQL fails",
	ListDepth:       "lists of different depths are different types, which PostgreSQL does not tell apart",
	Unspecified:     "the clock, random numbers, estimates, the sign of NaN, and the order of distinct elements or of merged members have no single right result",
	OracleFault:     "a database crashes, overflows or invents digits, so there is no result to compare with",
	ReportedGuess:   "a query on texts such as 1234,5 may be refused or warned of, because only the user knows what they mean",
	BeyondSample:    "a value that contradicts the sample of an untyped file fails the run or keeps its text, because the plan is fixed before the file is read",
}

// String describes the behaviour, and gives its reason.
func (e Exception) String() string { return reasons[e] }

// Tally counts cases by their exception. Cases without one count as None.
type Tally [count]int

// String prints the share of the cases that each exception excludes.
func (t Tally) String() string {
	total := 0
	for _, n := range t {
		total += n
	}
	percent := func(n int) float64 { return 100 * float64(n) / float64(max(total, 1)) }
	var out strings.Builder
	fmt.Fprintf(&out, "exceptions exclude %d of %d cases (%.2f %%)", total-t[None], total, percent(total-t[None]))
	for e := None + 1; e < count; e++ {
		if t[e] > 0 {
			fmt.Fprintf(&out, "\n%6.2f %%  %s", percent(t[e]), e)
		}
	}
	return out.String()
}
