package barn

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// scansBeforeIndex is about the number of scans that take as long as building an index.
const scansBeforeIndex = 16

// A Finder finds the records under a prefix by other strings than their keys, such as the values that must be unique.
// It scans the records. If one command searches often, it builds an index that lasts for that command, so that storing
// many records does not take quadratic time. A prefix must have only one Finder.
type Finder[T any] struct {
	Prefix string
	Terms  func(T) []string // the string values of a record by which it can be found
}

// termIndex lists the keys that have had each term during a command. They may have lost it since.
type termIndex struct {
	scans      int
	termsOf    func(key string, v Value) ([]string, error)
	keysByTerm map[string][]string // nil until it is built
	err        error
}

// Find returns the records that have one of the terms, in key order.
func (f Finder[T]) Find(tx *Tx, terms ...string) (found []T, err error) {
	keys, err := f.candidates(tx, terms)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		record, ok, err := Get[T](tx, key)
		if err != nil {
			return nil, err
		}
		if ok && slices.ContainsFunc(f.Terms(record), func(term string) bool { return slices.Contains(terms, term) }) {
			found = append(found, record)
		}
	}
	return found, nil
}

func (f Finder[T]) candidates(tx *Tx, terms []string) (keys []string, err error) {
	index := f.indexOf(tx)
	if index.scans < scansBeforeIndex {
		index.scans++
		return keysContaining(tx, f.Prefix, terms)
	}
	if index.keysByTerm == nil {
		index.keysByTerm = map[string][]string{}
		tx.Range(f.Prefix, func(key string, v Value) bool {
			index.add(key, v)
			return true
		})
	}
	for _, term := range terms {
		keys = append(keys, index.keysByTerm[term]...)
	}
	slices.Sort(keys)
	return slices.Compact(keys), index.err
}

func (f Finder[T]) indexOf(tx *Tx) *termIndex {
	mapsx.Init(&tx.indexes)
	if tx.indexes[f.Prefix] == nil {
		tx.indexes[f.Prefix] = &termIndex{termsOf: func(key string, v Value) ([]string, error) {
			record, err := Decode[T](key, v)
			if err != nil {
				return nil, err
			}
			return f.Terms(record), nil
		}}
	}
	return tx.indexes[f.Prefix]
}

// keysContaining returns the keys whose JSON contains one of the terms. It decodes nothing.
func keysContaining(r Reader, prefix string, terms []string) (keys []string, err error) {
	quoted := make([][]byte, len(terms))
	for i, term := range terms {
		if quoted[i], err = json.Marshal(term); err != nil {
			return nil, errs.Wrap("search "+prefix, err)
		}
	}
	r.Range(prefix, func(key string, v Value) bool {
		if slices.ContainsFunc(quoted, func(text []byte) bool { return bytes.Contains(v.Data, text) }) {
			keys = append(keys, key)
		}
		return true
	})
	return keys, nil
}

func (x *termIndex) add(key string, v Value) {
	terms, err := x.termsOf(key, v)
	if err != nil {
		x.err = err
	}
	for _, term := range terms {
		x.keysByTerm[term] = append(x.keysByTerm[term], key)
	}
}

// updateIndexes must be called whenever a key gets a value.
func (tx *Tx) updateIndexes(key string, v Value) {
	for prefix, index := range tx.indexes {
		if index.keysByTerm != nil && strings.HasPrefix(key, prefix) {
			index.add(key, v)
		}
	}
}
