package dynamic

import (
	"slices"

	"github.com/runink/runink/pipeline/engine"
)

// mask makes what masks the pii columns of rows. It returns nil for a schema without any.
func (s *schema) mask(env *engine.Env) engine.Projector {
	var personal []int
	for i := range s.fields {
		if s.fields[i].PII != "" {
			personal = append(personal, i)
		}
	}
	if personal == nil {
		return nil
	}
	return engine.ProjectorOf(func(from, to *Row) {
		*to = slices.Clone(*from)
		for _, i := range personal {
			if f, v := &s.fields[i], &(*to)[i]; f.Type != "string" {
				*v = s.zero[i]
			} else if !v.Null {
				v.S = env.Masked(f.Mask, v.S)
			}
		}
	})
}
