package sqldb

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/runink/runink/sdk/connector"
)

// version is that of a split of a growing source. Connectors that keep no notes write and read the span only.
type version struct {
	span
	Late   *lateRows `json:"late,omitempty"`
	Listed *listing  `json:"listed,omitempty"`
	// Marked: the split has the marked rows of the listing. Otherwise it has counted ones.
	Marked bool `json:"marked,omitempty"`
}

// lateRows widens the span of a split to rows of which earlier runs have read some.
type lateRows struct {
	After string `json:"after,omitempty"`
	Read  marks  `json:"read,omitempty"`
}

// listing is what the server had when the splits were listed. The next run takes these rows, and no others, for read.
type listing struct {
	note
	Server   string `json:"server"`
	Greatest string `json:"greatest"`
}

// Read writes the rows of a split that Continue has listed.
func (g *Growing) Read(ctx context.Context, s connector.Split, w io.Writer) error {
	var v version
	if err := json.Unmarshal([]byte(s.Version), &v); err != nil {
		return connector.Invalid("run the pipeline again", "its version is not one of this connector: %w", err)
	}
	read, err := g.poll(ctx, func() (bool, error) {
		t, err := g.Open(ctx)
		if err != nil {
			return false, err
		}
		defer t.Close()
		return v.read(ctx, t, w)
	})
	if err == nil && !read {
		return &connector.Error{
			Err:  fmt.Errorf("after %s, the server still lacks rows that another server at its address had when the run began", g.Patience),
			Hint: "run the pipeline again when the replicas have caught up, or name one server",
		}
	}
	return err
}

// read writes the rows. It writes nothing and reports false if the server lags.
func (v *version) read(ctx context.Context, t *Table, w io.Writer) (bool, error) {
	if v.Listed == nil {
		if reached, err := t.reaches(ctx, v.UpTo); err != nil || !reached {
			return false, err
		}
		return true, t.CSV(ctx, w, t.selecting(t.Columns, v.span))
	}
	listed, now := v.Listed.Marks.byValue(), groups{}
	if err := t.marks(ctx, span{v.Listed.Floor, v.Listed.Greatest}, now.collect(listed)); err != nil {
		return false, err
	}
	if current, err := v.Listed.heldBy(ctx, t, now.covers(listed)); err != nil || !current {
		return false, err
	}
	rows, f := v.span, filter{}
	if v.Marked {
		f.only = listed
		f.dropAdded(listed, now)
	}
	if v.Late != nil {
		rows.After = v.Late.After
		read, now := v.Late.Read.byValue(), groups{}
		if err := t.marks(ctx, rows, now.collect(read)); err != nil {
			return false, err
		}
		f.dropRead(read, now)
	}
	if !v.Marked && v.Late == nil {
		return true, t.CSV(ctx, w, t.selecting(t.Columns, rows))
	}
	return true, t.each(ctx, t.selecting(t.mark()+", "+t.Columns, rows), f.writer(w))
}

// heldBy reports whether a server has come as far as the one that was listed. marked says whether it has all marked rows.
// Where a server that has come as far lacks rows, they were deleted or have got other values.
func (l *listing) heldBy(ctx context.Context, t *Table, marked bool) (bool, error) {
	if l.Of != t.signature() {
		return false, connector.Invalid("run the pipeline again", "the type of the growing column has changed since the run began")
	}
	counted, err := t.counted(ctx, l.note)
	switch {
	case err != nil:
		return false, err
	case counted > l.Counted: // the next run would not know that they were read
		return false, connector.Invalid("run the pipeline again", "%d rows with small values of the growing column have appeared since the run began", counted-l.Counted)
	case counted == l.Counted && marked:
		return true, nil
	}
	if server, err := t.text(ctx, "SELECT "+t.Server); err != nil || server == l.Server {
		return err == nil, err
	}
	later, err := t.descending(ctx, span{After: l.Greatest}, 0)
	return later != "", err
}
