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
	DivisionByZero
	SubstringBounds
	RegexpSearch
	SharpS
	ConstantCorrelation
	Unspecified
	OracleFault
	ReportedGuess
	BeyondSample
	count
)

var reasons = [count]string{
	WideArithmetic:      "arithmetic on narrow integers and floats has 64 bits, because released queries rely on it",
	DivisionByZero:      "the remainder of an exact division by zero is an error, as in PostgreSQL, because DuckDB's null hides bad data",
	SubstringBounds:     "substring treats a negative start or length as PostgreSQL does, which follows the SQL standard",
	RegexpSearch:        "~ searches the text, because the operator comes from PostgreSQL",
	SharpS:              "upper keeps ß, as Unicode's simple case mapping does",
	ConstantCorrelation: "corr of a constant is null, as in PostgreSQL and the SQL standard",
	Unspecified:         "the clock, random numbers and the order of list_distinct have no single right result",
	OracleFault:         "DuckDB crashes or reports an internal error, so there is no result to compare with",
	ReportedGuess:       "a query on texts such as 1234,5 may be refused or warned of, because only the user knows what they mean",
	BeyondSample:        "a value that contradicts the sample of an untyped file is rejected or reported, because the plan is fixed before the file is read",
}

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
			fmt.Fprintf(&out, "\n%6.2f %%  %s", percent(t[e]), reasons[e])
		}
	}
	return out.String()
}
