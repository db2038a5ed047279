package kafka

import (
	"context"
	"encoding/json"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/connectors/kafka/debezium"
)

// ledgerTable is a table of a ledger.
type ledgerTable struct {
	rows       *rowReader
	partitions []*lookahead
	names      map[string]bool // of the database tables in the topic
	from       int64           // earlier runs have applied the transactions before this offset of the transaction topic
	lossAt     time.Time       // events that were sent before this time may be missing
	events     int64           // of the current transaction
}

// lookahead reads the transaction metadata of a partition's events ahead of its tail.
type lookahead struct {
	*partitionTail
	queue []queuedEvent
	// scanned follows the queue, taken follows the events up to the current transaction, and whole those before it.
	scanned, taken, whole int64
	order                 int64     // of the last event of the current transaction
	repeatedAt            time.Time // of the last event, if it was a duplicate
}

type queuedEvent struct {
	transaction string
	order, end  int64
	at          time.Time
	isTombstone bool
}

// take consumes a partition's events up to the first of a later transaction. current is "" between transactions.
//
// Duplicates return rows to earlier versions. They are taken only together with the next new event, or when no more of
// them arrive, so that a checkpoint has all of them.
func (l *ledger) take(ctx context.Context, table *ledgerTable, p *lookahead, current string) error {
	for len(p.queue) > 0 || p.scanned < p.table.cut.limit() {
		if len(p.queue) == 0 {
			if err := l.scan(ctx, table, p); err != nil {
				return p.owner.named(err)
			}
			continue
		}
		switch e := p.queue[0]; {
		case e.isTombstone:
		case e.transaction == "":
			p.repeatedAt = time.Time{}
		case e.transaction == current && e.order > p.order:
			table.events++
			p.order, p.repeatedAt = e.order, time.Time{}
		case e.transaction == current || l.applied.has(e.transaction):
			p.repeatedAt = e.at
		case e.at.After(l.expiredAt):
			return nil
		}
		if p.repeatedAt.IsZero() {
			p.taken = p.queue[0].end
		}
		p.queue = p.queue[1:]
	}
	if p.repeatedAt.Before(l.deliveredAt) {
		p.taken = p.scanned
	}
	return nil
}

// scan refills a partition's queue.
func (l *ledger) scan(ctx context.Context, table *ledgerTable, p *lookahead) error {
	resp, err := l.fetchPartition(ctx, &p.owner.topic, cursor{p.partition, p.scanned}, readCommitted)
	if err != nil {
		return err
	}
	if hasGap(resp.RecordBatches, p.scanned) {
		table.lossAt = time.Now()
	}
	end := min(nextOffset(resp.RecordBatches, p.scanned), p.table.cut.limit())
	if err := l.messages.readResponse(resp, func(m *kgo.Record) error {
		if m.Offset < p.scanned || m.Offset >= end {
			return nil
		}
		if _, _, err := table.rows.decode(ctx, m, false); err != nil {
			return err
		}
		var tag debezium.Tag
		if line := oneLine(m.Value); json.Valid(line) {
			tag = debezium.TagOf(line)
		}
		table.names[tag.Table], p.scanned = true, m.Offset+1
		p.queue = append(p.queue, queuedEvent{tag.ID, tag.Order, p.scanned, m.Timestamp, m.Value == nil})
		return nil
	}); err != nil {
		return err
	}
	p.scanned = end
	return nil
}
