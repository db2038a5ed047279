package text

import "math"

// NonFinite returns the word for a float that JSON has no number for, and "" for any other. Within lists and structs such
// floats are these words in quotes, as in PostgreSQL's JSON.
func NonFinite(f float64) string {
	switch {
	case math.IsNaN(f):
		return "NaN"
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	}
	return ""
}

// FloatOrNonFinite is Float that also takes the words of NonFinite.
func FloatOrNonFinite(b []byte, bits int) (float64, error) {
	switch string(b) {
	case "NaN":
		return math.NaN(), nil
	case "Infinity":
		return math.Inf(1), nil
	case "-Infinity":
		return math.Inf(-1), nil
	}
	return Float(b, bits)
}
