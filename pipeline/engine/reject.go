package engine

import (
	"encoding/json"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/seal"
	"github.com/runink/runink/sdk"
)

// appendReject appends the line of a rejected row (package deadletter), its content sealed
// unless sealer is nil.
func (r *Run) appendReject(dst []byte, block string, h *sdk.Head, rej *sdk.Reject, sealer *seal.RowSealer) []byte {
	file, at := r.files.find(h.Source, rej.Origin.Offset)
	from, _ := r.layouts.find(h.Source, rej.Origin.Offset)
	row := deadletter.Row{
		Kind: rej.Kind, Rule: rej.Rule, Field: rej.Field, Step: block, Source: h.Source, File: file, Offset: max(at, -1),
		Err: rej.Err, Original: h.Original(rej.Origin), Layout: from.layout,
	}
	return row.Append(dst, sealer)
}

// appendString appends s as a JSON string.
func appendString(dst []byte, s string) []byte {
	b, err := json.Marshal(s)
	if err != nil { // a string always marshals
		return append(dst, `""`...)
	}
	return append(dst, b...)
}
