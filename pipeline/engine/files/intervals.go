package files

import (
	"slices"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/vector"
)

// intervalEncoder implements plan.TableOptions.FullIntervals. A vector holds an interval in the spelling of its source, but
// schema inference is certain of only one spelling.
type intervalEncoder struct {
	Encoder
	types map[int]types.Type // of the columns that contain intervals
}

func withFullIntervals(enc Encoder, fields []plan.Field) Encoder {
	e := &intervalEncoder{enc, map[int]types.Type{}}
	for i, f := range fields {
		if f.HasIntervals() {
			e.types[i] = stored.TypeOf(f.Shape())
		}
	}
	return e
}

func (e *intervalEncoder) Encode(dst []byte, b *vector.Batch, reject func(int, error)) []byte {
	out := &vector.Batch{Cols: slices.Clone(b.Cols), Len: b.Len, From: b.From, Index: b.Index}
	for i, t := range e.types {
		out.Cols[i] = &vector.Vector{}
		out.Cols[i].MapText(b.Cols[i], func(text string) string { return respell(t, text) })
	}
	return e.Encoder.Encode(dst, out, reject)
}

var fullInterval = lazyregexp.New(`^P-?[0-9]+M-?[0-9]+DT[-.0-9]+S$`)

// respell keeps a text that does not parse. It also keeps one whose intervals are full, because they may have nanoseconds.
func respell(t types.Type, text string) string {
	if !t.IsNested() {
		if fullInterval().MatchString(text) {
			return text
		}
		if v, err := stored.Parse(t, text); err == nil {
			return stored.Format(t, v)
		}
		return text
	}
	differs := false
	v, err := t.ParseJSON(text, func(part types.Type, text string) (types.Value, error) {
		differs = differs || part == types.Interval && !fullInterval().MatchString(text)
		return stored.Parse(part, text)
	})
	if err != nil || !differs {
		return text
	}
	return string(t.AppendJSON(nil, v, stored.Format))
}
