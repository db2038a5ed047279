package registry

import (
	"cmp"
	"fmt"
	"math/big"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/types"
)

// numberPattern matches the common templates of PostgreSQL's to_char for numbers (section 9.8 of its manual). Its groups are
// FM, a prefix, a leading sign, the whole digits, the point with the fraction, a trailing sign and a suffix.
var numberPattern = lazyregexp.New(`^(FM)?([$€£ ]*)(S?)((?:[09][09,G]*)?)([.D][09]*)?(S|MI)?([%$€£ ]*)$`)

func formatNumber(a *Args) (types.Value, error) {
	m := numberPattern().FindStringSubmatch(strings.ToUpper(a.text(1)))
	x := a.Params[0].Rat(a.Values[0])
	if m == nil || x == nil || m[4]+strings.Trim(m[5], ".D") == "" || m[3] != "" && m[6] != "" {
		return nil, fmt.Errorf("the format %.100q is not supported for this number; use 9, 0, the point, the comma, S, MI and FM", a.text(1))
	}
	isCompact, prefix, suffix := m[1] != "", m[2], m[7]
	f := numberFormat{whole: strings.ReplaceAll(m[4], "G", ","), fraction: strings.Replace(m[5], "D", ".", 1), isCompact: isCompact}
	digits := f.digits(new(big.Rat).Abs(x))
	sign := ""
	switch {
	case x.Sign() < 0 && strings.ContainsAny(digits, "123456789#"):
		sign = "-"
	case m[3]+m[6] == "S":
		sign = "+"
	case !isCompact:
		sign = " "
	}
	signed := sign + digits
	if m[6] != "" {
		signed = digits + sign
	}
	if isCompact {
		return prefix + signed + suffix, nil
	}
	return fmt.Sprintf("%s%*s%s", prefix, 1+len(f.whole)+len(f.fraction), signed, suffix), nil
}

type numberFormat struct {
	whole, fraction string
	isCompact       bool
}

// digits formats a number that is not negative, without leading spaces.
func (f numberFormat) digits(x *big.Rat) string {
	whole, fraction, _ := strings.Cut(x.FloatString(max(len(f.fraction)-1, 0)), ".")
	if f.isCompact {
		fraction = fraction[:max(len(strings.TrimRight(fraction, "0")), strings.LastIndexByte(f.fraction, '0'))]
	}
	if whole == "0" && (fraction != "" || f.whole == "") {
		whole = ""
	}
	text := f.fraction[:min(len(f.fraction), 1)] + fraction
	for i := len(f.whole) - 1; i >= 0 && (whole != "" || strings.Contains(f.whole[:i+1], "0")); i-- {
		if f.whole[i] == ',' {
			text = "," + text
			continue
		}
		rest := max(len(whole)-1, 0)
		text = cmp.Or(whole[rest:], "0") + text
		whole = whole[:rest]
	}
	if whole != "" {
		return strings.NewReplacer("0", "#", "9", "#").Replace(f.whole + f.fraction)
	}
	return text
}
