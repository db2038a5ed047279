package iceberg

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// With operation=, a source sends the rows that each snapshot removes and adds. Iceberg enforces no key, so the engine's
// row store identifies a row by its JSON, which must therefore be the same in whichever file the row is.

var _ connector.Streamer = (*tables)(nil)

const (
	changesSplit = "table"
	// pollInterval is the longest that keeps an idle source's watermark current. Each poll reads the table's metadata.
	pollInterval = 2 * connector.AtEndEvery
)

// describeChanges returns the columns of a source with operation=.
func (t *table) describeChanges(fields []field, operation string) (*connector.TableSchema, error) {
	if slices.ContainsFunc(fields, func(f field) bool { return plan.MatchesColumn(f.Name, []string{operation}) }) {
		return nil, connector.InvalidField(optionOperation, "choose another name", "the table already has a column %s", operation)
	}
	return &connector.TableSchema{Fields: append(t.describe(fields), connector.Field{ID: -1, Name: operation, Type: "string", Required: true})}, nil
}

// changePosition says which rows the engine has.
type changePosition struct {
	Snapshot *int64   `json:"snapshot"`
	Table    string   `json:"table"` // the UUID
	Columns  []string `json:"columns"`
	// Encoding is a digest of all that determines a row's JSON.
	Encoding string `json:"encoding"`
}

// encode begins with the snapshot's ID, which the engine shows to users.
func (p changePosition) encode() (string, error) {
	text, err := json.Marshal(p)
	if p.Snapshot == nil {
		return "empty " + string(text), err
	}
	return fmt.Sprintf("%d %s", *p.Snapshot, text), err
}

// changeReader sends the changes of one table.
type changeReader struct {
	*client
	wanted []string // see connector.Table
	send   func(connector.Piece) error
	at     *changePosition // nil until the whole table has been sent

	fields  []field
	pending [1]connector.Changes
	copying bool // the pending rows are not in the order of their commits
	line    []byte
}

// Stream implements connector.Streamer.
func (s *tables) Stream(ctx context.Context, e connector.Endpoint, f *connector.Feed) error {
	c, err := s.open(e)
	switch {
	case err != nil:
		return err
	case len(f.Tables) != 1:
		return connector.Invalid("add operation=op", "an Iceberg source streams only changes")
	case f.Copy > 0:
		return f.Idle(ctx)
	}
	r := &changeReader{client: c, wanted: f.Tables[0].Wanted, send: f.Send}
	if !f.Tables[0].New {
		if err := r.resume(f.From[changesSplit]); err != nil {
			return err
		}
	}
	if err := f.Splits([]string{changesSplit}); err != nil {
		return err
	}
	for {
		if err := r.poll(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollInterval):
		}
	}
}

func (r *changeReader) resume(position string) error {
	if position == "" {
		return nil
	}
	_, text, _ := strings.Cut(position, " ")
	if err := json.Unmarshal([]byte(text), &r.at); err != nil {
		return connector.Invalid(rereadHint, "the source's position is not that of a table's changes: %w", err)
	}
	return nil
}

// poll sends everything up to the table's current snapshot.
func (r *changeReader) poll(ctx context.Context) error {
	t, err := r.load(ctx)
	if err != nil {
		return err
	}
	if t.unsignedIDs {
		return errUnsignedIDs()
	}
	head, fields, err := r.choose(t)
	if err != nil {
		return err
	}
	next, err := r.selectColumns(t, fields)
	if err != nil {
		return err
	}
	snapshots, reason := r.unread(t, head, next)
	if reason != "" {
		if err := r.sendAll(ctx, t, head, reason); err != nil {
			return err
		}
	}
	for _, s := range slices.Backward(snapshots) {
		if err := r.sendChanges(ctx, t, s); err != nil {
			return fmt.Errorf("read the changes of snapshot %d: %w", s.ID, err)
		}
		if err := r.arrive(next, s, false); err != nil {
			return err
		}
	}
	return r.arrive(next, head, true)
}

// selectColumns sets r.fields, and returns a position without a snapshot.
func (r *changeReader) selectColumns(t *table, fields []field) (p changePosition, err error) {
	if _, err := t.describeChanges(fields, r.operation); err != nil {
		return p, err
	}
	isWanted := func(name string) bool { return r.wanted == nil || plan.MatchesColumn(name, r.wanted) }
	r.fields = nil
	for _, f := range fields {
		unreadable := slices.ContainsFunc(leavesOf(f), func(leaf field) bool { return leaf.Type.scalar().node == nil })
		if f.Type.nested() && f.InitialDefault != nil || unreadable || !isWanted(f.Name) {
			continue
		}
		f.Doc, f.WriteDefault = "", nil
		r.fields, p.Columns = append(r.fields, f), append(p.Columns, f.Name)
	}
	if r.at != nil {
		for _, name := range r.at.Columns {
			if isWanted(name) && !slices.Contains(p.Columns, name) {
				return p, connector.Invalid("restore the column, or "+rereadHint, "column %s was renamed or dropped", name)
			}
		}
	}
	text, err := json.Marshal(r.fields)
	p.Table, p.Encoding = t.UUID, digestOf(string(text))
	return p, err
}

// unread returns the snapshots after r.at, from head backwards, or else the reason to send the whole table.
func (r *changeReader) unread(t *table, head *snapshot, next changePosition) (snapshots []*snapshot, reason string) {
	switch {
	case r.at == nil, r.at.Snapshot == nil && head != nil:
		return nil, "the table has not been read"
	case r.at.Snapshot == nil:
		return nil, ""
	case r.at.Encoding != next.Encoding:
		return nil, "the columns have changed"
	}
	snapshots, err := t.snapshotsSince(strconv.FormatInt(*r.at.Snapshot, 10)+" "+r.at.Table, head)
	if err != nil {
		return nil, err.Error()
	}
	for _, s := range snapshots {
		if operation := s.Summary["operation"]; operation != "append" && operation != "replace" && t.snapshot(s.Parent) == nil {
			return nil, fmt.Sprintf("the parent of snapshot %d has expired", s.ID)
		}
	}
	return snapshots, ""
}

// sendAll replaces the engine's rows. The pipeline sees only the difference.
func (r *changeReader) sendAll(ctx context.Context, t *table, head *snapshot, reason string) error {
	if r.at != nil && r.at.Snapshot != nil {
		slog.Warn("reading the whole table again, to find its changes", "reason", reason)
		r.pending[0].Withhold()
		r.pending[0].Truncate()
	}
	r.copying = true
	_, added, err := t.difference(ctx, nil, head)
	if err != nil {
		return err
	}
	return r.eachRow(ctx, t, added, r.pending[0].Add)
}

func (r *changeReader) sendChanges(ctx context.Context, t *table, s *snapshot) error {
	switch s.Summary["operation"] {
	case "replace": // the same rows in other files
		return nil
	case "append":
		return t.eachNewFile(ctx, s, func(f *liveFile) error {
			return r.sendRows(ctx, t, f, allExcept(nil), r.pending[0].Add)
		})
	}
	removed, added, err := t.difference(ctx, t.snapshot(s.Parent), s)
	if err != nil {
		return err
	}
	// A writer that rewrites a file removes and adds its unchanged rows too. They are omitted as far as the memory allows.
	type digest [16]byte
	const bytesPerDigest = 128
	digestOf := func(row []byte) digest {
		sum := sha256.Sum256(row)
		return digest(sum[:])
	}
	unmatched, kept := map[digest]int{}, map[digest]int{}
	err = r.eachRow(ctx, t, added, func(row []byte) {
		if len(unmatched) < r.budget/bytesPerDigest {
			unmatched[digestOf(row)]++
		}
	})
	if err != nil {
		return err
	}
	// Removals come first, because a sink may identify rows by a key that a new row repeats.
	err = r.eachRow(ctx, t, removed, func(row []byte) {
		if d := digestOf(row); unmatched[d] > kept[d] {
			kept[d]++
		} else {
			r.pending[0].Remove(row)
		}
	})
	if err != nil {
		return err
	}
	return r.eachRow(ctx, t, added, func(row []byte) {
		if d := digestOf(row); kept[d] > 0 {
			kept[d]--
		} else {
			r.pending[0].Add(row)
		}
	})
}

func (r *changeReader) eachRow(ctx context.Context, t *table, rows *rowSet, visit func(row []byte)) error {
	for _, f := range rows.files {
		selected, err := rows.of(ctx, f)
		if err != nil {
			return err
		}
		if err := r.sendRows(ctx, t, f, selected, visit); err != nil {
			return err
		}
	}
	return nil
}

// sendRows visits the JSON of some rows of a file, and sends the pending changes whenever they fill a piece.
func (r *changeReader) sendRows(ctx context.Context, t *table, f *liveFile, rows selection, visit func(row []byte)) error {
	if !rows.overlaps(0, f.Count()) {
		return nil
	}
	encoder := newRowEncoder(r.fields)
	return t.scan(ctx, f, r.fields, rows, func(_ int64, row parquet.Row) error {
		r.line = encoder.append(r.line[:0], row)
		visit(r.line)
		if r.pending[0].Size() < connector.PieceSize {
			return nil
		}
		return r.flush(connector.Piece{})
	})
}

// arrive reports that the rows are those of a snapshot, which may be nil. No checkpoint is taken at any other point.
func (r *changeReader) arrive(p changePosition, s *snapshot, atEnd bool) error {
	if s != nil {
		p.Snapshot = &s.ID
	}
	position, err := p.encode()
	if err != nil {
		return err
	}
	err = r.flush(connector.Piece{Position: position, Consistent: true, AtEnd: atEnd})
	r.at, r.copying = &p, false
	return err
}

func (r *changeReader) flush(p connector.Piece) error {
	defer r.pending[0].Reset()
	p.Split, p.Changes, p.Unordered = changesSplit, r.pending[:], r.copying
	return r.send(p)
}
