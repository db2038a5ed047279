package sqldb

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// A source with growing= is read incrementally. Its position is the largest value of the cursor column read so far,
// and each run reads the rows above that position.
//
// A position alone would miss rows. A cursor value is allocated before its transaction commits, so a row with a
// smaller or equal value can become visible later. Waiting for open transactions is not enough either: servers do
// not show them to every user, and a replica does not know about them. The position therefore carries a note that
// describes two ranges of rows below it:
//
//	Base < counted rows <= Floor < fingerprinted rows <= position
//
// A late row in the fingerprinted range is identified and read. A late row in the counted range can be detected but
// not identified, so it is an error. To make this error rare, a run waits for all visible write transactions before
// it raises the floor by a large amount.

// OptionCursorColumn is the option that names the cursor column of an incrementally read source.
const OptionCursorColumn = "growing"

// IncrementalReader reads a source incrementally by its cursor column.
type IncrementalReader struct {
	Location *Location
	// Open connects to the server. If the address fronts several replicas, each call may reach a different one.
	Open func(context.Context) (*Table, error)
	Limits
}

// Limits bounds how much state an incremental read stores and how long it waits.
type Limits struct {
	// Window is the maximum number of fingerprinted rows. Each one takes 16 bytes in the note.
	Window int64
	// Timeout limits the wait for open write transactions and for a lagging replica.
	Timeout time.Duration
}

// DefaultLimits returns the limits that the connectors use.
func DefaultLimits() Limits { return Limits{Window: 20_000, Timeout: 5 * time.Minute} }

// maxCounted limits the counted range, because every run counts its rows again. If the range has more rows, Base
// moves up.
const maxCounted = 1_000_000

// cursorNote describes the rows up to a position. It is stored as connector.Position.Note.
type cursorNote struct {
	Signature    string            `json:"of"` // from Table.signature
	Base         string            `json:"base,omitempty"`
	Counted      int64             `json:"counted,omitempty"`
	Floor        string            `json:"floor,omitempty"`
	Fingerprints fingerprintList   `json:"marks,omitempty"`
	Generation   string            `json:"generation,omitempty"` // as in Table
	LastRow      map[string]string `json:"last_row,omitempty"`   // from Table.columnHashes
	Origin       string            `json:"origin,omitempty"`     // from IncrementalReader.origin
}

// Continue implements connector.Continuer.
func (g *IncrementalReader) Continue(ctx context.Context, from connector.Position) ([]connector.Split, connector.Position, error) {
	var oldNote cursorNote
	if from.Note != "" {
		if err := json.Unmarshal([]byte(from.Note), &oldNote); err != nil {
			return nil, from, connector.Invalid(rereadHint, "invalid note in the stored position: %w", err)
		}
	}
	t, err := g.Open(ctx)
	if err != nil {
		return nil, from, err
	}
	defer t.Close()
	if err := g.checkSameTable(ctx, t, oldNote, from.At); err != nil {
		return nil, from, err
	}
	if err := g.checkNoNulls(ctx, t); err != nil {
		return nil, from, err
	}
	upTo, err := t.nthLargest(ctx, cursorRange{}, 0)
	if err != nil || upTo == "" {
		return nil, from, err
	}
	// An earlier run may have read from another server, which was further ahead than this server.
	if reached, err := t.reaches(ctx, from.At); err != nil {
		return nil, from, err
	} else if !reached {
		fmt.Fprintf(os.Stderr, "warning: %s has no rows at or above the last value of %s that was read: the server is lagging, or rows were deleted. If the values were reset, %s.\n", g.Location.SourceName(), g.Location.CursorColumn, rereadHint)
		return nil, from, nil
	}
	if err := g.awaitWriters(ctx, t, cursorRange{from.At, upTo}); err != nil {
		return nil, from, err
	}
	if from.At != "" && oldNote.Signature != t.signature() { // the position has no note, or the source has changed
		if oldNote, err = g.buildNote(ctx, t, cursorNote{}, from.At); err != nil {
			return nil, from, err
		}
	}
	splits, nextNote, err := g.listSplits(ctx, t, oldNote, cursorRange{from.At, upTo})
	if err != nil {
		return nil, from, err
	}
	if len(splits) == 0 {
		upTo = from.At
	}
	nextNote.Origin = g.origin()
	text, err := json.Marshal(nextNote)
	return splits, connector.Position{At: upTo, Note: string(text)}, err
}

const rereadHint = "run the pipeline once with --reread"

func (g *IncrementalReader) checkNoNulls(ctx context.Context, t *Table) error {
	count, err := t.queryString(ctx, "SELECT count(*) FROM "+t.From+" WHERE "+t.CursorColumn+" IS NULL")
	if err == nil && count != "0" {
		hint := "give them a value, or use another column in growing=; if they get their value later, read a query= that leaves them out"
		return connector.Invalid(hint, "%s rows of %s would not be read, because their cursor column %s is null", count, g.Location.SourceName(), g.Location.CursorColumn)
	}
	return err
}

// awaitWriters waits for transactions that may still add rows to newRows, and then takes a new snapshot. It does
// nothing if the range has only a few rows.
func (g *IncrementalReader) awaitWriters(ctx context.Context, t *Table, newRows cursorRange) error {
	if found, err := t.nthLargest(ctx, newRows, g.Window/4); err != nil || found == "" {
		return err
	}
	ended, err := t.Writers(ctx, t.countQuery(newRows))
	if err != nil {
		return err
	}
	if done, err := g.poll(ctx, ended); err != nil {
		return err
	} else if !done {
		return &connector.Error{
			Err:  fmt.Errorf("a transaction that may add rows did not finish within %s", g.Timeout),
			Hint: "run the pipeline again after that transaction has finished",
		}
	}
	return t.Begin(ctx)
}

// poll calls condition until it returns true or an error, or until the timeout expires.
func (g *IncrementalReader) poll(ctx context.Context, condition func() (bool, error)) (bool, error) {
	deadline := time.Now().Add(g.Timeout)
	backoff := retry.Exponential(10*time.Millisecond, 2*time.Second)
	for {
		if ok, err := condition(); ok || err != nil || time.Now().After(deadline) {
			return ok, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return false, err
		}
	}
}

// listSplits returns the splits that hold the rows of newRows and any late rows, and the note for the position after
// them.
func (g *IncrementalReader) listSplits(ctx context.Context, t *Table, oldNote cursorNote, newRows cursorRange) ([]connector.Split, cursorNote, error) {
	late, err := g.hasLateRows(ctx, t, oldNote, newRows.After)
	if err != nil {
		return nil, oldNote, err
	}
	if maxNewValue, err := t.nthLargest(ctx, newRows, 0); err != nil || maxNewValue == "" && !late {
		return nil, oldNote, err
	}
	nextNote, err := g.buildNote(ctx, t, oldNote, newRows.UpTo)
	if err != nil {
		return nil, oldNote, err
	}
	server, err := t.queryString(ctx, "SELECT "+t.ServerID)
	if err != nil {
		return nil, oldNote, err
	}
	listed := &listing{Server: server, Greatest: newRows.UpTo, cursorNote: nextNote}
	counted := splitVersion{cursorRange: cursorRange{newRows.After, nextNote.Floor}, Listed: listed}
	fingerprinted := splitVersion{cursorRange: newRows, Listed: listed, Fingerprinted: true}
	if late {
		counted.Late, fingerprinted.Late = &lateRows{oldNote.Floor, oldNote.Fingerprints}, &lateRows{nextNote.Floor, oldNote.Fingerprints}
	}
	versions := []splitVersion{fingerprinted}
	if nextNote.Floor != oldNote.Floor {
		maxCountedValue, err := t.nthLargest(ctx, counted.cursorRange, 0)
		if err != nil {
			return nil, oldNote, err
		}
		if maxCountedValue != "" {
			fingerprinted.After = nextNote.Floor
		}
		if maxCountedValue != "" || late {
			versions = []splitVersion{counted, fingerprinted}
		}
	}
	splits := make([]connector.Split, len(versions))
	for i, v := range versions {
		text, err := json.Marshal(v)
		if err != nil {
			return nil, oldNote, err
		}
		splits[i] = connector.Split{Name: g.Location.SourceName(), Size: -1, Version: string(text)}
	}
	return splits, nextNote, nil
}

// hasLateRows reports whether rows have appeared in the fingerprinted range of a position. It returns an error if
// rows have appeared in the counted range.
func (g *IncrementalReader) hasLateRows(ctx context.Context, t *Table, oldNote cursorNote, position string) (late bool, err error) {
	if position == "" {
		return false, nil
	}
	if counted, err := t.countBelowFloor(ctx, oldNote); err != nil {
		return false, err
	} else if counted > oldNote.Counted {
		return false, connector.Invalid(rereadHint+"; if this happens again, use a cursor column whose value increases with every row",
			"%d rows have appeared whose %s is not above the values that earlier runs read, and they are too far behind the current position to be identified", counted-oldNote.Counted, g.Location.CursorColumn)
	}
	known := oldNote.Fingerprints.byIdentity()
	err = t.forEachFingerprint(ctx, cursorRange{oldNote.Floor, position}, func(fp fingerprint) {
		if rows := known[fp.identity]; len(rows) > 0 {
			known[fp.identity] = rows[1:]
		} else {
			late = true
		}
	})
	return late, err
}

// buildNote returns the note for the rows up to the value upTo. The floor never moves down, because rows below it
// have no fingerprints.
func (g *IncrementalReader) buildNote(ctx context.Context, t *Table, oldNote cursorNote, upTo string) (cursorNote, error) {
	n := cursorNote{Signature: t.signature(), Base: oldNote.Base, Floor: oldNote.Floor, Generation: t.Generation}
	floor, err := t.nthLargest(ctx, cursorRange{oldNote.Floor, upTo}, g.Window)
	if err != nil {
		return n, err
	}
	if floor != "" {
		n.Floor = floor
		if oldNote.Counted > maxCounted {
			n.Base = oldNote.Floor
		}
	}
	if n.LastRow, err = t.columnHashes(ctx, upTo); err != nil {
		return n, err
	}
	if n.Counted, err = t.countBelowFloor(ctx, n); err != nil {
		return n, err
	}
	err = t.forEachFingerprint(ctx, cursorRange{n.Floor, upTo}, func(fp fingerprint) { n.Fingerprints = n.Fingerprints.add(fp) })
	return n, err
}

func (p *Location) checkResume(e connector.Endpoint) error {
	if e.Resume && p.CursorColumn == "" {
		return connector.InvalidField("resume", "name a column whose values only increase, for example growing=id", "an incremental read requires a cursor column")
	}
	return nil
}
