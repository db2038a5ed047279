package text

import "math"

// NonFinite returns the name of a float that JSON cannot represent, or "" for a finite float. Inside lists and
// structs, such floats are written as these names in quotes, as in PostgreSQL's JSON.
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

// FloatOrNonFinite is like Float, but also accepts the names that NonFinite returns.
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
