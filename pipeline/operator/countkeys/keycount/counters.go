package keycount

import (
	"errors"
	"sync"

	"github.com/runink/runink/pipeline/scratch"
)

// Counter counts the keys that break a rule. Its result does not depend on the order in which keys arrive.
type Counter interface {
	// Add takes keys of an input, and may change them. Several workers can call it at once, each with a number of its own.
	Add(worker, input int, keys []Key) error
	// Count is called after the last Add.
	Count() (int64, error)
	// Close gives memory and temporary files back. It can be called again.
	Close() error
}

// Room is what a Counter may take.
type Room struct {
	Disk    scratch.Space // nil: all keys stay in memory
	Workers int
	Kept    int64 // bytes of keys that wait in memory, outside Go's heap
	Tables  int64 // bytes of the tables that count
}

// Repeated counts the keys that equal an earlier one. integers says that each key is one call of Hash.Int or Hash.Bool.
func Repeated(room Room, integers bool) Counter {
	if !integers {
		return &repeated{room: room, keys: newStore(room, room.Kept)}
	}
	return &repeated{room, newStore(room, room.Kept/2), newBitmap(room.Workers, room.Kept/2)}
}

type repeated struct {
	room Room
	keys *store
	near *bitmap // nil unless the keys are integers
}

func (r *repeated) Add(worker, _ int, keys []Key) (err error) {
	if r.near != nil {
		if keys, err = r.near.add(worker, keys); err != nil {
			return err
		}
	}
	return r.keys.add(worker, keys)
}

func (r *repeated) Count() (int64, error) {
	n, err := r.keys.count(r.room, func(t *table, _ int) (int64, error) { return t.repeated, nil })
	if r.near != nil {
		n += r.near.repeated()
	}
	return n, err
}

func (r *repeated) Close() error {
	if r.near == nil {
		return r.keys.close()
	}
	return errors.Join(r.keys.close(), r.near.close())
}

// Missing counts the keys of input 0 that input 1 lacks. It keeps none that it finds at once, so input 1 should come first.
// integers is as for Repeated.
func Missing(room Room, integers bool) Counter {
	room.Tables /= 2
	m := &missing{room: room, asked: newStore(room, room.Kept/2), known: newStore(room, room.Kept/2)}
	m.early = sync.OnceValues(func() (filter, error) { return m.known.filter(room.Tables, integers) })
	return m
}

type missing struct {
	room         Room
	asked, known *store
	// early has keys that were known when the first key was asked for, as many as fit.
	early func() (filter, error)
}

func (m *missing) Add(worker, input int, keys []Key) error {
	if input == 1 {
		return m.known.add(worker, keys)
	}
	early, err := m.early()
	if err != nil {
		return err
	}
	return m.asked.add(worker, early.lacks(keys))
}

func (m *missing) Count() (int64, error) {
	m.asked.sort()
	return m.known.count(m.room, func(t *table, bucket int) (n int64, err error) {
		_, err = m.asked.read(bucket, t.buf, func(keys []Key) bool {
			n += t.lacks(keys)
			return true
		})
		return n, err
	})
}

func (m *missing) Close() error { return errors.Join(m.asked.close(), m.known.close()) }
