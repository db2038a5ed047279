package rewriter_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/pipeline/rewriter"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

func cellOf(text string) []byte {
	v := &vector.Vector{}
	v.Reset(vector.Text, 1)
	v.SetString(0, text)
	return state.AppendCells(nil, []*vector.Vector{v}, 0)
}

// segmentsOf returns a segment with one section per change. A change is either "key=value" or a bare key, which
// deletes that key.
func segmentsOf(t *testing.T, schemas []state.RecordSchema, changes string) *io.SectionReader {
	var all bytes.Buffer
	table, w := state.New(nil, 1<<20, true), bufio.NewWriter(&all)
	for change := range strings.FieldsSeq(changes) {
		key, value, set := strings.Cut(change, "=")
		r := &state.Record{Key: cellOf(key), Value: cellOf(value), Timer: state.Never, Deleted: !set}
		if strings.HasPrefix(value, "{") {
			r.Value = []byte("\x00" + value)
		}
		table.Apply(r)
		if err := errors.Join(state.WriteSection(w, state.Head{Block: "step", Forms: schemas}, table, false), w.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	return io.NewSectionReader(bytes.NewReader(all.Bytes()), 0, int64(all.Len()))
}

func TestOnlyTheLastRecordOfAKeyCounts(t *testing.T) {
	req := rewrite.Request{State: true, Subjects: pii.NewSubjects(nil, "ann")}
	marked := []state.Column{{Type: "string", PII: "name"}}
	for name, c := range map[string]struct {
		coding        state.Encoding
		changes, want string
		found         rewrite.StateCounts
	}{
		"deleted key":    {state.Rows, "ann=1 bob=2 ann bob", "bob=2 bob", rewrite.StateCounts{Former: 2}},
		"replaced value": {state.Rows, "k=ann k=bob", "k=bob", rewrite.StateCounts{Former: 1}},
		"older value":    {state.Rows, "k=bob k=ann l=joann", "l=joann", rewrite.StateCounts{Dropped: 1, Former: 1}},
		"Go step":        {state.JSON, `ann={} k={"To":"\u003cAnn"} l={"To":"joann"}`, `k={"To":"\u003cAnn"} l={"To":"joann"}`, rewrite.StateCounts{Dropped: 1, Left: 1}},
	} {
		var out bytes.Buffer
		var got []string
		res, err := rewriter.Rewrite(req, segmentsOf(t, []state.RecordSchema{{Key: marked, Value: c.coding, Columns: marked}}, c.changes), &out)
		err = errors.Join(err, state.ReadSegment(&out, func(*state.Head) (func(*state.Record) error, error) {
			return func(r *state.Record) error {
				value := bytes.TrimLeftFunc(r.Value, func(r rune) bool { return r < ' ' })
				got = append(got, strings.TrimSuffix(string(r.Key[2:])+"="+string(value), "="))
				return nil
			}, nil
		}))
		if err != nil || strings.Join(got, " ") != c.want || res.Steps["step"] != c.found || !res.Changed() {
			t.Errorf("%s: got records %q and result %+v, want %q and counts %+v (error: %v)", name, got, res, c.want, c.found, err)
		}
	}
	if _, err := rewriter.Rewrite(req, segmentsOf(t, nil, "ann=1"), io.Discard); err == nil {
		t.Error("Rewrite accepted a table without record schemas, which it cannot search")
	}
}
