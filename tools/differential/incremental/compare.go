package incremental

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

// compare replays the history in another schema, and compares each published state with PostgreSQL's answers.
func (r *runner) compare(ctx context.Context, db *pgx.Conn, t trial) error {
	if err := execute(ctx, db, "CREATE SCHEMA replay; SET search_path = replay", script(t.setup)); err != nil {
		return err
	}
	replayed := 0
	err := eachState(ctx, db, t, func(sinks map[string]*sink) error {
		clock := sinks[clockQuery().name]
		if len(clock.rows) != 1 {
			return fmt.Errorf("a state after transaction %d has %d rows of the clock", replayed, len(clock.rows))
		}
		n, err := strconv.Atoi(string(clock.last[1]))
		if err != nil || n < replayed || n > len(t.history) {
			return fmt.Errorf("the sinks went from transaction %d to %q", replayed, clock.last[1])
		}
		for ; replayed < n; replayed++ {
			if err := execute(ctx, db, t.history[replayed].sql(replayed+1)); err != nil {
				return err
			}
		}
		r.states++
		for _, q := range t.queries {
			err = errors.Join(err, r.compareSink(ctx, db, sinks[q.name], n))
		}
		return err
	})
	if err == nil && replayed != len(t.history) {
		return fmt.Errorf("the observed states end at transaction %d of %d", replayed, len(t.history))
	}
	return err
}

func (r *runner) compareSink(ctx context.Context, db *pgx.Conn, s *sink, transaction int) error {
	rows, err := db.Query(ctx, s.reference(), pgx.QueryResultFormats{pgx.TextFormatCode})
	if err != nil {
		return fmt.Errorf("%w, in:\n%s", err, s.reference())
	}
	surplus := maps.Clone(s.rows)
	for rows.Next() {
		surplus.add(s.columns, rows.RawValues(), -1)
		r.rows++
	}
	if err := rows.Err(); err != nil || len(surplus) == 0 {
		return err
	}
	return &wrongResult{s.query, transaction, surplus}
}

// wrongResult is a sink that differs from PostgreSQL's answer.
type wrongResult struct {
	query       query
	transaction int
	surplus     multiset // negative for missing rows
}

var padding = regexp.MustCompile(`x{100,}`)

func (w *wrongResult) Error() string {
	var text strings.Builder
	fmt.Fprintf(&text, "after transaction %d, %s has %d extra (+) or missing (-) rows:", w.transaction, w.query.name, len(w.surplus))
	for _, row := range slices.Sorted(maps.Keys(w.surplus))[:min(len(w.surplus), 4)] {
		fmt.Fprintf(&text, "\n  %+d %q", w.surplus[row], padding.ReplaceAllString(row, "xx…"))
	}
	return text.String()
}
