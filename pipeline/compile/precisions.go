package compile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/sdk/connector"
)

// sourceTypes caches the columns that connectors report, because a file may be compiled several times. The entry of a
// source that could not be reached is nil.
type sourceTypes map[plan.Pos][]connector.Column

// firstPrecision returns the connector.Column.Precision that a column of a CDC source had when its stream started, and
// records the source's precisions for the next run.
func (s *scenario) firstPrecision(b *graph.Block, column string) string {
	recorded := s.previousSource(b).Precisions
	if findPrecision(recorded, column) == "" {
		all, inferred := map[string]string{}, s.previousInference(b).Fields
		for _, c := range s.currentTypes(b) {
			all[c.Name] = cmp.Or(c.Precision, connector.PrecisionAny)
			if i := plan.FieldIndex(inferred, c.Name); i >= 0 && b.FileOptions().Types[c.Name] == "" {
				all[c.Name] = cmp.Or(declaredPrecision(inferred[i], c), all[c.Name])
			}
		}
		maps.Copy(all, recorded)
		recorded = all
	}
	s.recordInference(b, func(f *plan.InferredSource) {
		if len(recorded) > len(f.Precisions) {
			f.Precisions = recorded
		}
	})
	if i := plan.FieldIndex(b.OutSchema.Fields, column); i >= 0 && b.OutSchema.Fields[i].Epoch != "" {
		return connector.PrecisionAny // The digits of the number are not those of the timestamp.
	}
	return cmp.Or(findPrecision(recorded, column), connector.PrecisionUnknown)
}

// findPrecision also accepts a contract's spelling of the column.
func findPrecision(precisions map[string]string, column string) string {
	if p, ok := precisions[column]; ok {
		return p
	}
	for _, name := range slices.Sorted(maps.Keys(precisions)) {
		if plan.MatchesColumn(name, []string{column}) {
			return precisions[name]
		}
	}
	return ""
}

// declaredPrecision returns the precision that an inferred field took from its column's declaration, or "". The state
// of release 0.4 has no other record of it.
func declaredPrecision(inferred plan.Field, current connector.Column) string {
	switch scale, isDecimal := plan.Scale(inferred.Type); {
	case current.Guessed || current.Type == "string": // The field's type may come from sampled values.
	case isDecimal, inferred.Type == "int64":
		return strconv.Itoa(scale)
	case inferred.Layout == time.DateOnly:
		return connector.PrecisionDay
	case inferred.Layout == time.DateTime:
		return "0"
	}
	return ""
}

// currentTypes returns the columns that a source has now. If the source was not sampled, it connects only for a run.
// A failure gives nil, because perhaps only the cluster can reach the source. The sink then warns about its columns.
func (s *scenario) currentTypes(b *graph.Block) []connector.Column {
	if types, ok := s.sourceTypes[b.Pos]; ok || s.ctx.Value(inferenceLookupKey{}) == nil || strings.Contains(b.URI, "${") {
		return types
	}
	ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
	defer cancel()
	s.sourceTypes[b.Pos] = nil
	if types, err := connect.FetchTypes(ctx, s.sourceEndpoint(b)); err == nil {
		s.sourceTypes[b.Pos] = types
	}
	return s.sourceTypes[b.Pos]
}
