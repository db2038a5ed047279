package traces

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

const (
	prefix      = "/traces/"
	queuePrefix = prefix + "queue/" // lifecycle.Measured records, oldest first
	totalsKey   = prefix + "totals"

	cmdSet  = "traces.set"
	cmdSent = "traces.sent"
)

// maxQueueBytes limits the size of the queue, which every control node holds in memory.
const maxQueueBytes = 32 << 20

// queueTotals holds the queue's counters.
type queueTotals struct {
	Records    int64  `json:"records"`
	Bytes      int    `json:"bytes"`
	Dropped    int64  `json:"dropped,omitempty"` // number of dropped records
	DropReason string `json:"dropped_why,omitempty"`
}

// setPayload is the payload of cmdSet.
type setPayload struct {
	URL  string `json:"url"` // recorded in the audit log; empty disables tracing
	Link string `json:"link,omitempty"`
}

// sentPayload is the payload of cmdSent.
type sentPayload struct {
	Keys    []string `json:"keys"`
	Dropped bool     `json:"dropped,omitempty"` // the receiver has permanently rejected these records
	Reason  string   `json:"why,omitempty"`     // why some or all of the spans were rejected
}

func register(reg *barn.Registry) {
	reg.Handle(cmdSet, 1, barn.JSONAction(setTracing))
	reg.Handle(cmdSent, 1, barn.JSONAction(dequeue), barn.Unaudited())
}

func setTracing(tx *barn.Tx, s setPayload) error {
	tx.Audit(map[string]string{"receiver": s.URL})
	if s.URL == "" {
		tx.DeleteAll(queuePrefix)
		tx.Delete(totalsKey)
	}
	if err := model.SetTracing(tx, model.Tracing{On: s.URL != "", Link: s.Link}); err != nil {
		return err
	}
	return updateTotals(tx, func(t *queueTotals) { t.Dropped, t.DropReason = 0, "" })
}

// enqueue adds a record to the queue. It runs in the Raft entry that finishes a traced run or attempt.
func enqueue(tx *barn.Tx, m *lifecycle.Measured) error {
	if tracing, err := model.ReadTracing(tx); err != nil || !tracing.On {
		return err
	}
	data, err := json.Marshal(m)
	if err != nil {
		return errs.E(errs.Internal, "queue spans", "%w", err)
	}
	return updateTotals(tx, func(t *queueTotals) {
		if t.Bytes+len(data) > maxQueueBytes {
			t.Dropped, t.DropReason = t.Dropped+1, fmt.Sprintf("the queue had reached its limit of %d MiB", maxQueueBytes>>20)
			return
		}
		// The record count keeps the keys unique within one Raft entry.
		tx.Put(fmt.Sprintf("%s%016x-%06x", queuePrefix, tx.Index(), t.Records), data)
		t.Records, t.Bytes = t.Records+1, t.Bytes+len(data)
	})
}

func dequeue(tx *barn.Tx, s sentPayload) error {
	return updateTotals(tx, func(t *queueTotals) {
		for _, key := range s.Keys {
			v, ok := tx.Get(key)
			if !ok {
				continue
			}
			tx.Delete(key)
			t.Records, t.Bytes = t.Records-1, t.Bytes-len(v.Data)
			if s.Dropped {
				t.Dropped++
			}
		}
		t.DropReason = cmp.Or(s.Reason, t.DropReason)
	})
}

// queuedRecord is a record from the queue together with its key.
type queuedRecord struct {
	key string
	lifecycle.Measured
}

// batchBytes limits the stored size of the records sent in one request. The resulting spans are several times
// larger.
const batchBytes = 128 << 10

// nextBatch returns a batch of the oldest records, and whether more records are queued after it.
func nextBatch(v barn.View) (batch []queuedRecord, more bool, err error) {
	size := 0
	v.Range(queuePrefix, func(key string, value barn.Value) bool {
		more = size >= batchBytes
		if more {
			return false
		}
		q := queuedRecord{key: key}
		q.Measured, err = barn.Decode[lifecycle.Measured](key, value)
		batch, size = append(batch, q), size+len(value.Data)
		return err == nil
	})
	return batch, more, err
}

func readTotals(r barn.Reader) (queueTotals, error) {
	t, _, err := barn.Get[queueTotals](r, totalsKey)
	return t, err
}

func updateTotals(tx *barn.Tx, change func(*queueTotals)) error {
	t, err := readTotals(tx)
	if err != nil {
		return err
	}
	change(&t)
	return barn.Put(tx, totalsKey, t)
}
