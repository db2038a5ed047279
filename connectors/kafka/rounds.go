package kafka

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// A transaction can have messages in every partition of every table, so such tables are read in rounds. A round first
// looks ahead for a cut in each partition, such that the cuts include only whole transactions: Kafka's (boundary.go) or
// those that Debezium describes (ledger.go). It then reads up to the cuts, and reports positions only at its end. The
// pipeline can therefore take checkpoints while a transaction is incomplete.

// errTransactional switches a table to rounds, before any message of the transaction has been sent.
var errTransactional = errors.New("the topic has transactions")

const (
	roundInterval = 100 * time.Millisecond
	splitHint     = "accept partial transactions in the results with transactions=split"
)

// cut selects the messages of a partition before offset, and those of some producers before a higher offset. If
// transactions always overlap, no single offset separates them.
type cut struct {
	offset int64
	ahead  map[int64]int64 // by producer ID
}

func (c cut) includes(m *kgo.Record) bool { return m.Offset < max(c.offset, c.ahead[m.ProducerID]) }

// limit returns the offset after the last included message.
func (c cut) limit() int64 {
	limit := c.offset
	for _, offset := range c.ahead {
		limit = max(limit, offset)
	}
	return limit
}

// needsApplying is false for a message that the last round applied ahead of its offset, unless this round has
// overwritten its row with an earlier message.
func (t *tablePartition) needsApplying(m *kgo.Record, key []byte) bool {
	applied := cut{ahead: t.ahead}
	if applied.includes(m) {
		return t.overwritten[string(key)]
	}
	if m.Offset < applied.limit() {
		t.overwritten[string(key)] = true
	}
	return true
}

type tailOffsets map[*partitionTail]int64

// listOffsets calls one of kadm's methods, and returns errors in the form that follow retries.
func listOffsets(ctx context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error), topics ...string) (kadm.ListedOffsets, error) {
	listed, err := requireAllPartitions(list(ctx, topics...))
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = shards.Errs[0].Err
	}
	return listed, err
}

// listEnds returns the last stable offset or the high watermark of each partition that this copy reads.
func (g *sourceGroup) listEnds(ctx context.Context, stable bool) (tailOffsets, error) {
	list := g.admin.ListEndOffsets
	if stable {
		list = g.admin.ListCommittedOffsets
	}
	var topics []string
	for _, f := range g.followers {
		topics = append(topics, f.endpoint.topic)
	}
	slices.Sort(topics)
	listed, err := listOffsets(ctx, list, slices.Compact(topics)...)
	if err != nil {
		return nil, err
	}
	ends := tailOffsets{}
	for _, t := range g.allTails() {
		if ends[t] = listed[t.owner.endpoint.topic][t.partition].Offset; ends[t] < (cut{t.offset, t.table.ahead}).limit() {
			return nil, kerr.OffsetOutOfRange
		}
	}
	return ends, nil
}

func (g *sourceGroup) readInRounds(ctx context.Context, readers []*brokerReader) error {
	if g.isDivided() {
		return connector.Invalid("move @parallel from the source to the next step, or "+splitHint, "the topic has transactions, which parallel readers would divide")
	}
	if g.ledgers == nil {
		g.ledgers = newLedgers(g.followers)
	}
	for {
		if err := g.readRound(ctx, readers); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, roundInterval); err != nil {
			return err
		}
	}
}

// readRound reads a new round if one can be planned, or the rest of the round that an error has interrupted.
func (g *sourceGroup) readRound(ctx context.Context, readers []*brokerReader) error {
	if g.planned.IsZero() {
		started := time.Now()
		if ok, err := g.planRound(ctx, started); !ok || err != nil {
			return err
		}
		g.planned = started
	}
	g.withheld = len(g.feed.From) == 0 && slices.ContainsFunc(g.allTails(), func(t *partitionTail) bool { return !t.table.consistent })
	tasks, ctx := errgroup.WithContext(ctx)
	for _, r := range readers {
		tasks.Go(func() error { return r.named(r.readToCuts(ctx)) })
	}
	if err := tasks.Wait(); err != nil {
		return err
	}
	return g.endRound()
}

// planRound sets the partitions' cuts, and reports whether they are usable.
func (g *sourceGroup) planRound(ctx context.Context, started time.Time) (bool, error) {
	stable, err := g.listEnds(ctx, true)
	if err != nil {
		return false, err
	}
	high, err := g.listEnds(ctx, false)
	if err != nil {
		return false, err
	}
	for t, offset := range stable {
		t.table.cut, t.table.high = cut{offset: offset}, high[t]
	}
	undescribed := slices.DeleteFunc(g.allTails(), func(t *partitionTail) bool { return t.owner.ledger != nil && t.owner.ledger.active })
	if err := g.extendCuts(ctx, undescribed, high); err != nil {
		return false, err
	}
	for _, l := range g.ledgers {
		if ok, err := l.shortenCuts(ctx, started); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (r *brokerReader) readToCuts(ctx context.Context) error {
	for tails := slices.Clone(r.led); ; {
		if tails = slices.DeleteFunc(tails, func(t *partitionTail) bool { return t.offset >= t.table.cut.limit() }); len(tails) == 0 {
			return nil
		}
		if err := r.fetchAndForward(ctx, tails, 0); err != nil {
			return err
		}
	}
}

// endRound reports the positions.
func (g *sourceGroup) endRound() error {
	tails, changed := g.allTails(), false
	var pieces []connector.Piece
	for _, t := range tails {
		t.offset, t.table.ahead, t.table.consistent = t.table.cut.offset, t.table.cut.ahead, true
		clear(t.table.overwritten)
		if l := t.owner.ledger; l != nil {
			t.table.ledgerOffset = l.offset
		}
		t.table.caughtUp(g.planned.Unix(), t.owner.tombstoneRetention())
		position, lag := t.position(t.offset), max(t.table.high-t.offset, 0)
		changed, t.table.reported = changed || position != t.table.reported, position
		pieces = append(pieces, connector.Piece{Split: t.name, Position: position, Consistent: true, Lag: lag, AtEnd: lag == 0 && time.Since(g.planned) < connector.AtEndEvery})
	}
	if changed { // An empty change in the last split prevents a checkpoint between the positions.
		var empty connector.Changes
		empty.Pass(nil)
		last := tails[len(tails)-1]
		pieces = slices.Insert(pieces, 0, connector.Piece{Split: last.name, Changes: last.owner.section(empty)})
	}
	g.planned = time.Time{}
	for _, p := range pieces {
		if err := g.feed.Send(p); err != nil {
			return err
		}
	}
	return nil
}

// stall limits the wait for a transaction.
type stall struct {
	cause  string
	since  time.Time
	warned bool
}

// stallTimeout is above the default of transaction.max.timeout.ms, after which Kafka aborts a transaction.
const stallWarning, stallTimeout = 30 * time.Second, 20 * time.Minute

// waitFor records what the reader is waiting for, or "" for nothing. It warns and later fails if that does not change.
func (s *stall) waitFor(cause string) error {
	switch waited := time.Since(s.since); {
	case cause == "" || cause != s.cause:
		*s = stall{cause: cause, since: time.Now()}
	case waited > stallTimeout:
		return connector.Invalid("check the producer and run the pipeline again, or "+splitHint, "waited %s for %s", stallTimeout, cause)
	case waited > stallWarning && !s.warned:
		s.warned = true
		fmt.Fprintf(os.Stderr, "warning: waiting for %s\n", cause)
	}
	return nil
}
