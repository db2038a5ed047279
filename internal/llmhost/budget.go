package llmhost

import (
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/mapsx"
)

// Tokens is the unit of an amount that counts tokens instead of money.
const Tokens = "tokens"

// Amount is a number of tokens, or an amount of money in billionths of a currency unit.
type Amount struct {
	N    int64  `json:"n"`
	Unit string `json:"unit"` // Tokens, or a currency such as USD
}

var amountRE = lazyregexp.New(`^(\d{1,15}) tokens$|^(\d{1,9})(?:\.(\d{1,9}))? ([A-Z]{3})$`)

// ParseAmount parses a string such as "200000 tokens" or "0.15 USD".
func ParseAmount(text string) (Amount, error) {
	m := amountRE().FindStringSubmatch(text)
	if m == nil {
		return Amount{}, fmt.Errorf(`%q is not an amount such as "5 USD" or "200000 tokens"`, text)
	}
	digits, unit := m[1], Tokens
	if digits == "" {
		digits, unit = m[2]+(m[3] + "000000000")[:9], m[4]
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return Amount{n, unit}, err
}

// ParseBudget parses an amount that must be greater than zero.
func ParseBudget(text string) (Amount, error) {
	a, err := ParseAmount(text)
	if err == nil && a.N == 0 {
		err = fmt.Errorf("a budget of %s does not allow any requests", text)
	}
	return a, err
}

// String formats the amount so that ParseAmount can parse it.
func (a Amount) String() string {
	if a.Unit == Tokens {
		return fmt.Sprintf("%d tokens", a.N)
	}
	return strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%d.%09d", a.N/1e9, a.N%1e9), "0"), ".") + " " + a.Unit
}

// Price is a model's cost per million tokens, in billionths of Currency. The zero value means that the model has no
// price.
type Price struct {
	Input    int64  `json:"input"`
	Output   int64  `json:"output"`
	Currency string `json:"currency"`
}

var priceRE = lazyregexp.New(`^(\S+)=([\d.]+)/([\d.]+) ([A-Z]{3})$`)

// ParsePrices parses strings of the form "MODEL=INPUT/OUTPUT CURRENCY" and returns the prices keyed by model.
func ParsePrices(texts []string) (map[string]Price, error) {
	prices := map[string]Price{}
	for _, text := range texts {
		invalidErr := errs.E(errs.Invalid, "", "invalid price %q", text).
			WithHint(`specify the cost per million input and output tokens, as in "gpt-4o-mini=0.15/0.60 USD"`)
		m := priceRE().FindStringSubmatch(strings.TrimSpace(text))
		if m == nil {
			return nil, invalidErr
		}
		in, err1 := ParseAmount(m[2] + " " + m[4])
		out, err2 := ParseAmount(m[3] + " " + m[4])
		if err1 != nil || err2 != nil {
			return nil, invalidErr
		}
		if _, duplicate := prices[m[1]]; duplicate {
			return nil, errs.E(errs.Invalid, "", "model %s has two prices", m[1]).WithHint("remove one of them")
		}
		prices[m[1]] = Price{in.N, out.N, m[4]}
	}
	return prices, nil
}

// FormatPrices is the inverse of ParsePrices.
func FormatPrices(prices map[string]Price) (texts []string) {
	for model, p := range mapsx.Sorted(prices) {
		input, _, _ := strings.Cut(Amount{p.Input, p.Currency}.String(), " ")
		texts = append(texts, model+"="+input+"/"+Amount{p.Output, p.Currency}.String())
	}
	return texts
}

// Cost returns the cost of a request in billionths of the currency, rounded up.
func (p Price) Cost(input, output int64) int64 {
	return perMillion(input, p.Input) + perMillion(output, p.Output)
}

// maxCost caps a cost so that sums of costs do not overflow. It exceeds any possible budget.
const maxCost = math.MaxInt64 / 8

func perMillion(tokens, price int64) int64 {
	hi, lo := bits.Mul64(uint64(tokens), uint64(price))
	if hi >= 1e6 {
		return maxCost
	}
	n, remainder := bits.Div64(hi, lo, 1e6)
	return int64(min(n, maxCost) + min(remainder, 1))
}
