package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/connectors/kafka/debezium"
	"github.com/runink/runink/sdk/connector"
)

const (
	// deliveryTimeout is the default of delivery.timeout.ms, for which a producer tries to send a message.
	deliveryTimeout = 2 * time.Minute
	// rememberedTransactions is how far back duplicates are recognised. Debezium saves its position once a minute.
	rememberedTransactions = 200_000
)

// ledger finds the boundaries of a database's transactions in the tables of one Debezium connector. The connector's
// transaction topic lists them in commit order, each with the number of its events for each table. A transaction is
// whole once that many events have arrived. Memory does not depend on a transaction's size.
type ledger struct {
	*sourceGroup
	name     string // of the transaction topic
	tables   []*ledgerTable
	messages *batchReader
	active   bool // some event has had transaction metadata

	topic kadm.TopicDetail
	queue []queuedEnd
	// offset follows the last whole transaction, scanned follows the queue, and end is the topic's last stable offset.
	offset, scanned, end int64
	applied              recentIDs

	expiredAt   time.Time // retention has removed the part of the transaction topic up to this time
	deliveredAt time.Time // no message that was sent before this time is still on its way
	waiting     stall
}

type queuedEnd struct {
	debezium.End
	offset int64
	at     time.Time
}

func newLedgers(followers []*follower) map[string]*ledger {
	all := map[string]*ledger{}
	for _, f := range followers {
		if !f.endpoint.table.isDebezium {
			continue
		}
		prefix, _, _ := strings.Cut(f.endpoint.topic, ".")
		name := cmp.Or(f.endpoint.table.transactionTopic, prefix+".transaction")
		if all[name] == nil {
			all[name] = &ledger{sourceGroup: f.sourceGroup, name: name, messages: newBatchReader(), applied: recentIDs{seed: maphash.MakeSeed()}}
		}
		table := &ledgerTable{rows: f.endpoint.newRowReader(f.registry), names: map[string]bool{debezium.TableName(f.endpoint.topic): true}, from: f.tails[0].table.ledgerOffset}
		for _, t := range f.tails {
			table.partitions = append(table.partitions, &lookahead{partitionTail: t, scanned: t.offset, taken: t.offset, whole: t.offset})
			if table.from == 0 && t.offset > 0 { // The earlier events have expired, or were read without being counted.
				table.lossAt = time.Now()
			}
		}
		f.ledger = all[name]
		f.ledger.tables, f.ledger.active = append(f.ledger.tables, table), f.ledger.active || table.from > 0
	}
	return all
}

// shortenCuts moves the tables' cuts, which were listed after the given time, back to the last whole transaction. It
// reports whether they are usable.
func (l *ledger) shortenCuts(ctx context.Context, listedAt time.Time) (usable bool, err error) {
	l.deliveredAt = listedAt.Add(-deliveryTimeout)
	if !l.active {
		_, err := l.complete(ctx, queuedEnd{})
		l.active = l.unendedEvent() != ""
		return !l.active, err
	}
	if err := l.inspectTopic(ctx); err != nil {
		return false, err
	}
	lacking, err := l.advance(ctx)
	if err != nil {
		return false, err
	}
	usable, cause := true, l.unendedEvent()
	if lacking != nil {
		usable = l.queue[0].at.After(lacking.lossAt) // Otherwise the table may already be beyond this transaction.
		cause = fmt.Sprintf("the remaining events of transaction %s in topic %s", l.queue[0].ID, lacking.rows.topic)
	}
	for _, table := range l.tables {
		usable = usable && l.offset >= table.from
		for _, p := range table.partitions {
			p.table.cut = cut{offset: p.whole}
		}
	}
	return usable, l.waiting.waitFor(cause)
}

// advance passes all whole transactions. If it stops at one that has ended, it returns a table that lacks events.
func (l *ledger) advance(ctx context.Context) (*ledgerTable, error) {
	for {
		if err := l.readEnds(ctx); err != nil {
			return nil, err
		}
		if len(l.queue) == 0 {
			l.offset = l.scanned
			return l.complete(ctx, queuedEnd{offset: l.offset})
		}
		end := l.queue[0]
		if l.offset = end.offset; !l.applied.has(end.ID) {
			if lacking, err := l.complete(ctx, end); lacking != nil || err != nil {
				return lacking, err
			}
			l.applied.add(end.ID)
		}
		l.queue = l.queue[1:]
	}
}

// complete takes the events of a transaction, and those outside any transaction. It returns nil if none is still to come.
func (l *ledger) complete(ctx context.Context, end queuedEnd) (lacking *ledgerTable, _ error) {
	for _, table := range l.tables {
		if end.offset < table.from {
			continue
		}
		for _, p := range table.partitions {
			if err := l.take(ctx, table, p, end.ID); err != nil {
				return nil, err
			}
		}
		var expected int64
		for name, n := range end.Events {
			if table.names[name] {
				expected += n
			}
		}
		if table.events < expected && (end.at.After(table.lossAt) || end.at.After(l.deliveredAt)) {
			return table, nil
		}
	}
	for _, table := range l.tables {
		table.events = 0
		for _, p := range table.partitions {
			p.whole, p.order = p.taken, 0
		}
	}
	return nil, nil
}

// unendedEvent describes what the first queued event is waiting for. It returns "" if there is none.
func (l *ledger) unendedEvent() string {
	for _, table := range l.tables {
		for _, p := range table.partitions {
			if len(p.queue) > 0 {
				return fmt.Sprintf("the end of transaction %s in topic %s", p.queue[0].transaction, l.name)
			}
		}
	}
	return ""
}

const transactionTopicHint = "name Debezium's transaction topic with transaction_topic=, and let the user read it; or " + splitHint

// inspectTopic finds the end of the transaction topic and, at first, the offset to read it from.
func (l *ledger) inspectTopic(ctx context.Context) (err error) {
	l.topic, err = describeTopic(ctx, l.admin, l.name)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.TopicAuthorizationFailed):
		return connector.Invalid(transactionTopicHint, "the events have transaction metadata, but topic %s does not exist or is not readable", l.name)
	case err != nil:
		return err
	case len(l.topic.Partitions) != 1:
		return connector.Invalid("give Debezium a transaction topic with one partition, or "+splitHint, "topic %s has several partitions, so the order of its transactions is unknown", l.name)
	}
	ends, err := listOffsets(ctx, l.admin.ListCommittedOffsets, l.name)
	if err != nil {
		return err
	}
	l.end = ends[l.name][0].Offset
	if slices.ContainsFunc(l.tables, func(t *ledgerTable) bool { return max(t.from, l.scanned) > l.end }) {
		return connector.Invalid(rereadHint, "topic %s no longer has the transactions that were read from it", l.name)
	}
	if l.scanned > 0 {
		return nil
	}
	return l.seek(ctx)
}

// seek starts before the tables' positions, to learn which transactions Debezium may repeat.
func (l *ledger) seek(ctx context.Context) error {
	starts, err := listOffsets(ctx, l.admin.ListStartOffsets, l.name)
	if err != nil {
		return err
	}
	start, from := starts[l.name][0].Offset, l.end
	for _, table := range l.tables {
		if from = min(from, table.from); table.from < start {
			table.lossAt = time.Now()
		}
	}
	if from < start {
		l.expiredAt = l.deliveredAt
		if err := l.peek(ctx, &l.topic, map[int32]int64{0: start}, func(m *kgo.Record) error {
			l.expiredAt = m.Timestamp
			return nil
		}); err != nil {
			return err
		}
	}
	l.scanned = max(start, from-2*rememberedTransactions) // A transaction has two messages.
	return nil
}

// readEnds refills the queue if it is empty.
func (l *ledger) readEnds(ctx context.Context) error {
	for len(l.queue) == 0 && l.scanned < l.end {
		resp, err := l.fetchPartition(ctx, &l.topic, cursor{offset: l.scanned}, readCommitted)
		if err == nil {
			err = l.messages.readResponse(resp, func(m *kgo.Record) error { return l.enqueue(ctx, m) })
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", l.name, err)
		}
		l.scanned = nextOffset(resp.RecordBatches, l.scanned)
	}
	return nil
}

func (l *ledger) enqueue(ctx context.Context, m *kgo.Record) error {
	if m.Offset < l.scanned || m.Value == nil {
		return nil
	}
	if _, _, err := l.tables[0].rows.decode(ctx, m, false); err != nil {
		return err
	}
	end, err := debezium.ParseEnd(oneLine(m.Value))
	if err != nil {
		return connector.Invalid(transactionTopicHint, "the message at offset %d does not describe a transaction: %w", m.Offset, err)
	}
	if l.scanned = m.Offset + 1; end.ID != "" {
		l.queue = append(l.queue, queuedEnd{end, m.Offset, m.Timestamp})
	}
	return nil
}

// recentIDs is a set that keeps at least the last rememberedTransactions IDs.
type recentIDs struct {
	seed         maphash.Seed
	newer, older map[uint64]bool
}

func (r *recentIDs) add(id string) {
	if len(r.newer)%rememberedTransactions == 0 {
		r.newer, r.older = map[uint64]bool{}, r.newer
	}
	r.newer[maphash.String(r.seed, id)] = true
}

func (r *recentIDs) has(id string) bool {
	hash := maphash.String(r.seed, id)
	return r.newer[hash] || r.older[hash]
}
