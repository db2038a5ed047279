// Package deadletter defines the line format of a dead-letter file, which stores rejected rows either sealed
// (encrypted) or in plain text.
//
// Opening a sealed line yields exactly the line that Append writes without a sealer. A sealed line reveals nothing
// about the row except its kind, rule, field, step, source, file, offset, line and layout. The package does no I/O.
package deadletter

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

// MaxLine is the maximum length of a line, in bytes. It allows for the largest record that the engine reads, after
// quoting, sealing and base64 encoding.
const MaxLine = 192 << 20

// Row is one rejected row.
type Row struct {
	Kind     string
	Rule     string // Rule and Field may be empty
	Field    string
	Step     string
	Source   string
	File     string // set if the source has several files
	Offset   int64  // offset of the row's first byte in the source, or -1 if unknown
	Line     int64  // line of the file on which the row starts, or its row in a sheet, from 1; 0 if unknown
	Err      error  // why the row was rejected; may be nil. An error from a step may contain the row's data
	Original []byte // the bytes as read, or nil if unavailable
	Layout   Layout // layout of a CSV record; empty if unknown
}

// Append appends the row's JSON line to dst:
//
//	{"kind","rule","field","step","source","file","offset","line","error","original"}
//
// rule, field, file and error are omitted if they are empty, and offset and line if they are unknown. An original
// that is not valid UTF-8 is written to original_base64 instead.
//
// With a sealer, error and original are encrypted together into the member "sealed". The ciphertext can be decrypted
// only with the same step, source, file and offset. Only a sealed line has the member "layout", which the cluster
// uses to search the row for a data subject.
func (r *Row) Append(dst []byte, s *seal.RowSealer) []byte {
	dst = r.appendMetadata(dst)
	if s == nil {
		dst = r.appendContent(dst)
	} else if c := r.appendContent(nil); len(c) > 0 {
		if r.Layout != "" {
			dst = appendString(append(dst, `,"layout":`...), string(r.Layout))
		}
		dst = append(dst, `,"sealed":"`...)
		dst = s.Append(dst, c, r.sealContext())
		dst = append(dst, '"')
	}
	return append(dst, '}', '\n')
}

func (r *Row) sealContext() []byte {
	parts := []string{r.Step, r.Source, strconv.FormatInt(r.Offset, 10)}
	if r.File != "" {
		parts = append(parts, r.File)
	}
	return seal.Place(parts...)
}

// appendMetadata appends the members that are never sealed, without the closing brace.
func (r *Row) appendMetadata(dst []byte) []byte {
	dst = append(dst, `{"kind":`...)
	dst = appendString(dst, r.Kind)
	if r.Rule != "" {
		dst = append(dst, `,"rule":`...)
		dst = appendString(dst, r.Rule)
	}
	if r.Field != "" {
		dst = append(dst, `,"field":`...)
		dst = appendString(dst, r.Field)
	}
	dst = append(dst, `,"step":`...)
	dst = appendString(dst, r.Step)
	dst = append(dst, `,"source":`...)
	dst = appendString(dst, r.Source)
	if r.File != "" {
		dst = append(dst, `,"file":`...)
		dst = appendString(dst, r.File)
	}
	if r.Offset >= 0 {
		dst = append(dst, `,"offset":`...)
		dst = strconv.AppendInt(dst, r.Offset, 10)
	}
	if r.Line > 0 {
		dst = strconv.AppendInt(append(dst, `,"line":`...), r.Line, 10)
	}
	return dst
}

// appendContent appends the members that may contain row data.
func (r *Row) appendContent(dst []byte) []byte {
	if r.Err != nil {
		dst = append(dst, `,"error":`...)
		dst = appendString(dst, r.Err.Error())
	}
	switch {
	case r.Original == nil:
	case utf8.Valid(r.Original):
		dst = append(dst, `,"original":`...)
		dst = appendString(dst, string(r.Original))
	default:
		dst = append(dst, `,"original_base64":"`...)
		dst = base64.StdEncoding.AppendEncode(dst, r.Original)
		dst = append(dst, '"')
	}
	return dst
}

// Open unseals a line and appends it to dst, in the form that Append writes without a sealer. A line that has
// nothing sealed is appended unchanged.
//
// Errors: Corrupt if the line is malformed or cannot be unsealed.
func Open(dst, line []byte, o *seal.RowOpener) ([]byte, error) {
	const op = "open rejected row"
	var in struct {
		Kind, Rule, Field, Step, Source, File string
		Offset                                *int64
		Line                                  int64
		Sealed                                *string
	}
	if err := json.Unmarshal(line, &in); err != nil {
		return dst, errs.E(errs.Corrupt, op, "%w", err)
	}
	if in.Sealed == nil {
		return append(dst, line...), nil
	}
	r := Row{Kind: in.Kind, Rule: in.Rule, Field: in.Field, Step: in.Step, Source: in.Source, File: in.File, Offset: -1, Line: in.Line}
	if in.Offset != nil {
		r.Offset = *in.Offset
	}
	c, err := o.Open(*in.Sealed, r.sealContext())
	if err != nil {
		return dst, err
	}
	return append(append(r.appendMetadata(dst), c...), '}', '\n'), nil
}

// appendString appends s as a JSON string. Rejected rows are rare, so encoding/json is fast enough.
func appendString(dst []byte, s string) []byte {
	b, err := json.Marshal(s)
	if err != nil { // marshalling a string never fails
		return append(dst, `""`...)
	}
	return append(dst, b...)
}
