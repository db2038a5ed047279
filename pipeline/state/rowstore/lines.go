package rowstore

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// lineWriter writes changes as JSON lines.
type lineWriter struct {
	lines                           []byte
	insertEnd, updateEnd, deleteEnd []byte // the operation member and the end of the line
	changelog                       bool
	onUpdate                        func(before, after []byte)

	identity      []string
	inIdentity    map[string]bool // caches NameMatches, by raw member name
	before, after []byte
}

func (c *Config) lineEnd(op string) []byte {
	return append(rawjson.AppendString(nil, c.Operation), `:"`+op+"\"}\n"...)
}

func newLineWriter(cfg Config) lineWriter {
	return lineWriter{
		insertEnd: cfg.lineEnd("insert"), updateEnd: cfg.lineEnd("update"), deleteEnd: cfg.lineEnd("delete"),
		changelog: cfg.Changelog, onUpdate: cfg.OnUpdate, identity: cfg.Identity, inIdentity: map[string]bool{},
	}
}

func (w *lineWriter) full() bool { return len(w.lines) >= connector.PieceSize }

// change writes the change of one row. A count of 0 means that the row does not exist.
func (w *lineWriter) change(before, after version) {
	before, after = before.visible(), after.visible()
	switch {
	case before.count == 0 && after.count == 0:
	case before.count == 0:
		w.write(after.row, w.insertEnd)
	case after.count == 0:
		w.write(before.row, w.deleteEnd)
	case w.splitsUpdate(before.row, after.row):
		w.write(before.row, w.deleteEnd)
		w.write(after.row, w.insertEnd)
	case !w.changelog:
		w.write(after.row, w.updateEnd)
		if w.onUpdate != nil {
			w.onUpdate(before.row, after.row)
		}
	}
}

func (w *lineWriter) write(row, end []byte) {
	if bytes.IndexByte(row, '\n') >= 0 {
		row = bytes.ReplaceAll(row, []byte{'\n'}, []byte{' '})
	}
	members, isObject := bytes.CutSuffix(bytes.TrimSpace(row), []byte{'}'})
	if !isObject { // The decoder rejects the line.
		w.lines = append(append(w.lines, row...), '\n')
		return
	}
	w.lines = append(w.lines, members...)
	if len(bytes.TrimSpace(members)) > len("{") {
		w.lines = append(w.lines, ',')
	}
	w.lines = append(w.lines, end...)
}

// splitsUpdate reports whether an update must be written as a delete and an insert.
func (w *lineWriter) splitsUpdate(before, after []byte) bool {
	if w.changelog {
		return !bytes.Equal(before, after)
	}
	if len(w.identity) == 0 {
		return false
	}
	w.before, w.after = w.appendIdentity(w.before[:0], before), w.appendIdentity(w.after[:0], after)
	return !bytes.Equal(w.before, w.after)
}

// maxCachedNames limits inIdentity, because member names may be data.
const maxCachedNames = 10_000

func (w *lineWriter) appendIdentity(b, row []byte) []byte {
	rawjson.Members(row, func(name, value []byte) bool {
		in, cached := w.inIdentity[string(name)]
		if !cached {
			in = NameMatches(name, w.identity)
			if len(w.inIdentity) < maxCachedNames {
				w.inIdentity[string(name)] = in
			}
		}
		if in {
			b = append(append(b, name...), value...)
		}
		return true
	})
	return b
}

// NameMatches reports whether the decoder may read a member into one of the columns. name includes its quotes.
func NameMatches(name []byte, columns []string) bool {
	var text string
	return json.Unmarshal(name, &text) == nil && plan.MatchesColumn(text, columns)
}

// appendPatched appends row to b, with its members replaced or extended by those of patch.
func appendPatched(b, row, patch []byte) []byte {
	type member struct{ name, value []byte }
	members := make([]member, 0, 32)
	for _, object := range [][]byte{row, patch} {
		earlier := len(members)
		rawjson.Members(object, func(name, value []byte) bool {
			if i := slices.IndexFunc(members[:earlier], func(m member) bool { return bytes.Equal(m.name, name) }); i >= 0 {
				members[i].value = value
			} else {
				members = append(members, member{name, value})
			}
			return true
		})
	}
	b = append(b, '{')
	for i, m := range members {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(b, m.name...), ':'), m.value...)
	}
	return append(b, '}')
}

// DropUpdates removes the updates from JSON lines, in place. It is for a changelog without a store. Every column of
// such a source is part of connector.Usage.Identity, so the updates that remain change nothing.
func DropUpdates(lines []byte, operation string) []byte {
	kept, update := lines[:0], []byte(`"update"`)
	for line := range bytes.Lines(lines) {
		isUpdate := false
		if bytes.Contains(line, update) {
			rawjson.Members(line, func(name, value []byte) bool {
				isUpdate = bytes.Equal(value, update) && NameMatches(name, []string{operation})
				return !isUpdate
			})
		}
		if !isUpdate {
			kept = append(kept, line...)
		}
	}
	return kept
}
