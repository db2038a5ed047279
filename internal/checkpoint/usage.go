package checkpoint

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// usageOf returns the zero value if the option cannot be read. The block's connector reports that when it starts.
func usageOf(b *plan.Block) connector.Usage {
	if b.Outside != nil && b.Endless() {
		if usage, err := connector.UsageOf(b.Outside.Options); err == nil {
			return usage
		}
	}
	return connector.Usage{}
}

// Releases reports whether another system keeps something for a source of a plan, which the source can remove.
func Releases(p *plan.Plan) bool {
	return slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return usageOf(&b).Releases })
}

// DeclaredFields returns the columns of a source or sink with the types that the followed table gives them, also where the
// pipeline carries them as text.
func DeclaredFields(b *plan.Block, fields []plan.Field) []plan.Field {
	declared := usageOf(b).Declared
	if len(declared) == 0 {
		return fields
	}
	fields = slices.Clone(fields)
	for i, f := range fields {
		fields[i].Type = cmp.Or(declared[f.Name], f.Type)
	}
	return fields
}
