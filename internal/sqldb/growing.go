package sqldb

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// A source with growing= reads the rows above its position, the greatest value that was read. That alone would lose rows:
// a value is drawn before its transaction commits, so smaller and equal values can appear later. A server does not tell
// everybody which transactions are open, and a replica does not know. So the position has a note about the rows below it:
//
//	Base < counted rows <= Floor < marked rows <= position
//
// A late row among the marked ones is found and read. A late row among the counted ones is an error. A run that moves the
// floor far first waits for the writers that the server shows, so that this error is rare.

// OptionGrowing names the column that tells which rows are new, in a source that goes on where the last run ended.
const OptionGrowing = "growing"

// Growing reads a source by its growing column.
type Growing struct {
	Place *Place
	// Open connects to the server. Each call may reach another one, if the address is that of several replicas.
	Open func(context.Context) (*Table, error)
	Limits
}

// Limits bound what a growing source keeps and waits for.
type Limits struct {
	// Window is how many rows are marked at most. Each takes 16 bytes in the note.
	Window int64
	// Patience is how long writers and a lagging replica are waited for.
	Patience time.Duration
}

// Usual returns the limits of the connectors.
func Usual() Limits { return Limits{Window: 20_000, Patience: 5 * time.Minute} }

// maxCounted is how many rows below the floor every run counts again.
const maxCounted = 1_000_000

// note is what is known of the rows up to a position.
type note struct {
	Of      string `json:"of"` // Table.signature
	Base    string `json:"base,omitempty"`
	Counted int64  `json:"counted,omitempty"`
	Floor   string `json:"floor,omitempty"`
	Marks   marks  `json:"marks,omitempty"`
}

// Continue implements connector.Continuer.
func (g *Growing) Continue(ctx context.Context, from connector.Position) ([]connector.Split, connector.Position, error) {
	var old note
	if from.Note != "" {
		if err := json.Unmarshal([]byte(from.Note), &old); err != nil {
			return nil, from, connector.Invalid(rereadHint, "read the note of the position: %w", err)
		}
	}
	t, err := g.Open(ctx)
	if err != nil {
		return nil, from, err
	}
	defer t.Close()
	upTo, err := t.descending(ctx, span{}, 0)
	if err != nil || upTo == "" {
		return nil, from, err
	}
	// Rows that are missing here may have been read from another server.
	if reached, err := t.reaches(ctx, from.At); err != nil {
		return nil, from, err
	} else if !reached {
		fmt.Fprintf(os.Stderr, "%s ends below the last value of %s that was read: the server lags, or rows were deleted. If the values have begun anew, %s.\n", g.Place.What(), g.Place.Growing, rereadHint)
		return nil, from, nil
	}
	if err := g.awaitWriters(ctx, t, span{from.At, upTo}); err != nil {
		return nil, from, err
	}
	if from.At != "" && old.Of != t.signature() { // a position without a note, or the source was changed
		if old, err = g.noted(ctx, t, note{}, from.At); err != nil {
			return nil, from, err
		}
	}
	splits, next, err := g.list(ctx, t, old, span{from.At, upTo})
	if err != nil {
		return nil, from, err
	}
	if len(splits) == 0 {
		upTo = from.At
	}
	text, err := json.Marshal(next)
	return splits, connector.Position{At: upTo, Note: string(text)}, err
}

const rereadHint = "run the pipeline once with --reread"

// awaitWriters waits for transactions that may still add rows to a span of many rows, and then takes a new snapshot.
func (g *Growing) awaitWriters(ctx context.Context, t *Table, fresh span) error {
	if far, err := t.descending(ctx, fresh, g.Window/4); err != nil || far == "" {
		return err
	}
	ended, err := t.Writers(ctx, t.counting(fresh))
	if err != nil {
		return err
	}
	if done, err := g.poll(ctx, ended); err != nil {
		return err
	} else if !done {
		return &connector.Error{
			Err:  fmt.Errorf("a transaction that may add rows has not ended within %s", g.Patience),
			Hint: "run the pipeline again when it has ended",
		}
	}
	return t.Begin(ctx)
}

// poll asks until the answer is yes, or the patience has ended.
func (g *Growing) poll(ctx context.Context, ask func() (bool, error)) (bool, error) {
	deadline := time.Now().Add(g.Patience)
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		if yes, err := ask(); yes || err != nil || time.Now().After(deadline) {
			return yes, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// list returns the splits with the rows of a span and with those that came late, and the note behind them.
func (g *Growing) list(ctx context.Context, t *Table, old note, fresh span) ([]connector.Split, note, error) {
	late, err := g.late(ctx, t, old, fresh.After)
	if err != nil {
		return nil, old, err
	}
	if first, err := t.descending(ctx, fresh, 0); err != nil || first == "" && !late {
		return nil, old, err
	}
	next, err := g.noted(ctx, t, old, fresh.UpTo)
	if err != nil {
		return nil, old, err
	}
	server, err := t.text(ctx, "SELECT "+t.Server)
	if err != nil {
		return nil, old, err
	}
	listed := &listing{Server: server, Greatest: fresh.UpTo, note: next}
	counted := version{span: span{fresh.After, next.Floor}, Listed: listed}
	marked := version{span: fresh, Listed: listed, Marked: true}
	if late {
		counted.Late, marked.Late = &lateRows{old.Floor, old.Marks}, &lateRows{next.Floor, old.Marks}
	}
	versions := []version{marked}
	if next.Floor != old.Floor {
		below, err := t.descending(ctx, counted.span, 0)
		if err != nil {
			return nil, old, err
		}
		if below != "" {
			marked.After = next.Floor
		}
		if below != "" || late {
			versions = []version{counted, marked}
		}
	}
	splits := make([]connector.Split, len(versions))
	for i, v := range versions {
		text, err := json.Marshal(v)
		if err != nil {
			return nil, old, err
		}
		splits[i] = connector.Split{Name: g.Place.What(), Size: -1, Version: string(text)}
	}
	return splits, next, nil
}

// late reports whether rows have come among the marked ones of a position.
func (g *Growing) late(ctx context.Context, t *Table, old note, position string) (late bool, err error) {
	if position == "" {
		return false, nil
	}
	if counted, err := t.counted(ctx, old); err != nil {
		return false, err
	} else if counted > old.Counted {
		return false, connector.Invalid(rereadHint+"; if it happens again, name a column whose values grow with every row",
			"%d rows have appeared whose %s is not above what earlier runs have read, and too many rows were read since to tell which they are", counted-old.Counted, g.Place.Growing)
	}
	known := old.Marks.byValue()
	err = t.marks(ctx, span{old.Floor, position}, func(m mark) {
		if rows := known[m.value]; len(rows) > 0 {
			known[m.value] = rows[1:]
		} else {
			late = true
		}
	})
	return late, err
}

// noted returns the note for the rows up to a value. The floor never sinks: rows below it have no marks.
func (g *Growing) noted(ctx context.Context, t *Table, old note, upTo string) (note, error) {
	n := note{Of: t.signature(), Base: old.Base, Floor: old.Floor}
	floor, err := t.descending(ctx, span{old.Floor, upTo}, g.Window)
	if err != nil {
		return n, err
	}
	if floor != "" {
		n.Floor = floor
		if old.Counted > maxCounted {
			n.Base = old.Floor
		}
	}
	if n.Counted, err = t.counted(ctx, n); err != nil {
		return n, err
	}
	err = t.marks(ctx, span{n.Floor, upTo}, func(m mark) { n.Marks = n.Marks.with(m) })
	return n, err
}

func (p *Place) checkResume(e connector.Endpoint) error {
	if e.Resume && p.Growing == "" {
		return connector.InvalidField("resume", "write growing=id, with a column whose values only grow", "nothing tells which rows are new")
	}
	return nil
}
