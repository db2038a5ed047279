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
	queuePrefix = prefix + "queue/" // runs.Measured, oldest first
	totalsKey   = prefix + "totals"

	cmdSet  = "traces.set"
	cmdSent = "traces.sent"
)

// maxQueueBytes bounds the queue, which every control node holds in memory.
const maxQueueBytes = 32 << 20

// totals describe the queue.
type totals struct {
	Records    int64  `json:"records"`
	Bytes      int    `json:"bytes"`
	Dropped    int64  `json:"dropped,omitempty"` // records
	DroppedWhy string `json:"dropped_why,omitempty"`
}

// settings is the payload of cmdSet.
type settings struct {
	URL  string `json:"url"` // for the audit log; empty: tracing is off
	Link string `json:"link,omitempty"`
}

// sent is the payload of cmdSent.
type sent struct {
	Keys    []string `json:"keys"`
	Dropped bool     `json:"dropped,omitempty"` // the receiver will never accept these records
	Why     string   `json:"why,omitempty"`     // why all or some of their spans were refused
}

func register(reg *barn.Registry) {
	reg.Handle(cmdSet, 1, handler(set), barn.Since(2))
	reg.Handle(cmdSent, 1, handler(dequeue), barn.Since(2), barn.Unaudited())
}

func handler[P any](fn func(*barn.Tx, P) error) barn.Handler {
	return func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		p, err := decode[P](payload)
		if err != nil {
			return nil, err
		}
		return []byte("{}"), fn(tx, p)
	}
}

func set(tx *barn.Tx, s settings) error {
	tx.Audit(map[string]string{"receiver": s.URL})
	if s.URL == "" {
		tx.Range(queuePrefix, func(key string, _ barn.Value) bool { tx.Delete(key); return true })
		tx.Delete(totalsKey)
	}
	if err := model.SetTracing(tx, model.Tracing{On: s.URL != "", Link: s.Link}); err != nil {
		return err
	}
	return updateTotals(tx, func(t *totals) { t.Dropped, t.DroppedWhy = 0, "" })
}

// enqueue runs in the entry that ends a traced run or attempt.
func enqueue(tx *barn.Tx, m *lifecycle.Measured) error {
	if tracing, err := model.ReadTracing(tx); err != nil || !tracing.On {
		return err
	}
	data, err := json.Marshal(m)
	if err != nil {
		return errs.E(errs.Internal, "queue spans", "%w", err)
	}
	return updateTotals(tx, func(t *totals) {
		if t.Bytes+len(data) > maxQueueBytes {
			t.Dropped, t.DroppedWhy = t.Dropped+1, fmt.Sprintf("the queue had reached its limit of %d MiB", maxQueueBytes>>20)
			return
		}
		// The count tells the records of one entry apart.
		tx.Put(fmt.Sprintf("%s%016x-%06x", queuePrefix, tx.Index(), t.Records), data)
		t.Records, t.Bytes = t.Records+1, t.Bytes+len(data)
	})
}

func dequeue(tx *barn.Tx, s sent) error {
	return updateTotals(tx, func(t *totals) {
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
		t.DroppedWhy = cmp.Or(s.Why, t.DroppedWhy)
	})
}

// queued is a record with its key.
type queued struct {
	key string
	lifecycle.Measured
}

// batchBytes bounds the stored size of one request's records. Their spans take several times as much.
const batchBytes = 128 << 10

// oldest returns the next batch, and whether more records wait behind it.
func oldest(v barn.View) (batch []queued, more bool, err error) {
	size := 0
	v.Range(queuePrefix, func(key string, value barn.Value) bool {
		if more = size >= batchBytes; more {
			return false
		}
		q := queued{key: key}
		q.Measured, err = decode[lifecycle.Measured](value.Data)
		batch, size = append(batch, q), size+len(value.Data)
		return err == nil
	})
	return batch, more, err
}

func readTotals(r model.Reader) (totals, error) {
	if v, ok := r.Get(totalsKey); ok {
		return decode[totals](v.Data)
	}
	return totals{}, nil
}

func updateTotals(tx *barn.Tx, change func(*totals)) error {
	t, err := readTotals(tx)
	if err != nil {
		return err
	}
	change(&t)
	data, err := json.Marshal(t)
	if err != nil {
		return errs.E(errs.Internal, "queue spans", "%w", err)
	}
	tx.Put(totalsKey, data)
	return nil
}

func decode[T any](data []byte) (out T, err error) {
	if err = json.Unmarshal(data, &out); err != nil {
		err = errs.E(errs.Corrupt, "read the queue of traces", "%w", err)
	}
	return out, err
}
