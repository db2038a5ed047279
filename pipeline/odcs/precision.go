package odcs

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// ApplyPrecisions narrows the decimals among the fields that Read returned to the digits of their physicalType, and adds
// the rules that reject larger values. Without it, they have the 18 or 38 digits that released pipelines rely on.
func ApplyPrecisions(fields []plan.Field, data []byte, name string) error {
	o, err := findSchema(data, name)
	if err != nil {
		return err
	}
	for i, p := range o.Properties {
		f := &fields[i]
		digits, scale, isDecimal := p.precision()
		declared := plan.DecimalField(digits, scale)
		if !isDecimal || declared.Type != f.Type || declared.Stored == "" {
			continue
		}
		f.Stored = declared.Stored
		limit := largestDecimal(digits, scale)
		// The contract's own limits follow, so that they are the ones that an export shows.
		f.Rules = slices.Insert(f.Rules, 0, plan.Rule{Name: "min", Args: []string{"-" + limit}}, plan.Rule{Name: "max", Args: []string{limit}})
	}
	return nil
}

func largestDecimal(digits, scale int) string {
	whole := strings.Repeat("9", digits-scale)
	if whole == "" {
		whole = "0"
	}
	return strings.TrimSuffix(whole+"."+strings.Repeat("9", scale), ".")
}
