package barn

import (
	"encoding/json"
	"iter"

	"github.com/runink/runink/internal/errs"
)

// This file reads and writes values that are JSON records. Decoding ignores unknown fields, because a replica of a
// later release may have written them.

// Reader provides read access to the state. It is a View or, in a command handler, a *Tx.
type Reader interface {
	Get(key string) (Value, bool)
	Range(prefix string, fn func(key string, v Value) bool)
}

// Decode decodes v, the value of key.
//
// Errors: Corrupt, with key as the field.
func Decode[T any](key string, v Value) (record T, err error) {
	if err := json.Unmarshal(v.Data, &record); err != nil {
		return record, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
	}
	return record, nil
}

// DecodeEvent decodes the new value in an event. It returns the zero value for a deletion.
func DecodeEvent[T any](e Event) (record T, err error) {
	if e.Deleted {
		return record, nil
	}
	return Decode[T](e.Key, e.Value)
}

// Get returns the record stored under key. ok is false if the key does not exist or its value cannot be decoded.
func Get[T any](r Reader, key string) (record T, ok bool, err error) {
	v, ok := r.Get(key)
	if !ok {
		return record, false, nil
	}
	record, err = Decode[T](key, v)
	return record, err == nil, err
}

// Each calls fn, in key order, for each record whose key begins with prefix. It stops at the first error.
func Each[T any](r Reader, prefix string, fn func(key string, record T) error) (err error) {
	r.Range(prefix, func(key string, v Value) bool {
		var record T
		if record, err = Decode[T](key, v); err == nil {
			err = fn(key, record)
		}
		return err == nil
	})
	return err
}

// List returns the records whose keys begin with prefix, in key order.
func List[T any](r Reader, prefix string) (all []T, err error) {
	err = Each(r, prefix, func(_ string, record T) error {
		all = append(all, record)
		return nil
	})
	return all, err
}

// Put stores a record under key.
func Put(tx *Tx, key string, record any) error {
	data, err := json.Marshal(record)
	if err != nil {
		return errs.E(errs.Internal, "write table", "%w", err).WithField(key)
	}
	tx.Put(key, data)
	return nil
}

// Table is a key prefix whose values are records of type T. Its methods take keys without that prefix.
type Table[T any] string

// Get returns the record stored under key. ok reports whether the key exists, even if its value cannot be decoded.
func (t Table[T]) Get(r Reader, key string) (record T, ok bool, err error) {
	record, ok, err = Get[T](r, string(t)+key)
	return record, ok || err != nil, err
}

// Each calls fn, in key order, for each record whose key begins with prefix. It stops when fn returns false.
func (t Table[T]) Each(r Reader, prefix string, fn func(T) bool) (err error) {
	r.Range(string(t)+prefix, func(key string, v Value) bool {
		var record T
		record, err = Decode[T](key, v)
		return err == nil && fn(record)
	})
	return err
}

// List returns the records that Each would visit.
func (t Table[T]) List(r Reader, prefix string) ([]T, error) { return List[T](r, string(t)+prefix) }

// Put stores a record.
func (t Table[T]) Put(tx *Tx, key string, record T) error { return Put(tx, string(t)+key, record) }

// Delete removes a key.
func (t Table[T]) Delete(tx *Tx, key string) { tx.Delete(string(t) + key) }

// DeleteAll removes the keys that begin with prefix.
func (t Table[T]) DeleteAll(tx *Tx, prefix string) { tx.DeleteAll(string(t) + prefix) }

// Scan yields the keys that begin with prefix, and their values, in key order. In a Tx, the loop may write, as in
// Tx.Range.
func Scan(r Reader, prefix string) iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) { r.Range(prefix, yield) }
}

// Names is like Scan, but yields only what follows prefix in each key.
func Names(r Reader, prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		r.Range(prefix, func(key string, _ Value) bool { return yield(key[len(prefix):]) })
	}
}

// Any reports whether a key begins with prefix.
func Any(r Reader, prefix string) bool { return CountUpTo(r, prefix, 1) > 0 }

// CountUpTo counts the keys that begin with prefix, and stops at limit, which must be positive.
func CountUpTo(r Reader, prefix string, limit int) (n int) {
	r.Range(prefix, func(string, Value) bool { n++; return n < limit })
	return n
}
