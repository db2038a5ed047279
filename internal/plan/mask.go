package plan

import (
	"fmt"
	"slices"
)

// MaskHint is the next step after an error of CheckMask.
const MaskHint = "before the sink, cast that column to string, or leave it out with select"

// CheckMask reports a pii column that a sink cannot mask. Text is replaced by its mask, and other values by null.
func CheckMask(fields []Field) error {
	for _, f := range fields {
		if f.PII != "" && f.Type != "string" && !f.Nullable {
			return fmt.Errorf("the pii column %q cannot be masked: its type %s takes neither text nor null", f.Name, f.Type)
		}
	}
	return nil
}

// WritesPII reports whether a block is a sink with a pii column.
func (p *Plan) WritesPII(b *Block) bool {
	s, _ := p.SchemaOf(b)
	return b.Kind == KindSink && slices.ContainsFunc(s.Fields, marked)
}

// HasTokens reports whether a pii column of the schema has the mask tokenize.
func (s Schema) HasTokens() bool {
	return slices.ContainsFunc(s.Fields, func(f Field) bool { return f.PII != "" && f.Mask == "tokenize" })
}
