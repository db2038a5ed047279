package text

import "strings"

// Respell replaces a typographic minus, and restores the zero that Oracle and SAS omit before a fraction, as in .5.
func Respell(number string) string {
	if digits, typographic := strings.CutPrefix(number, "\u2212"); typographic {
		number = "-" + digits
	}
	digits := strings.TrimPrefix(number, "-")
	if len(digits) < 2 || digits[0] != '.' && digits[0] != ',' || strings.Trim(digits[1:], "0123456789") != "" {
		return number
	}
	return number[:len(number)-len(digits)] + "0" + digits
}
