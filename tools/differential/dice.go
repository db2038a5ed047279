package differential

import (
	"hash/fnv"
	"iter"
	"math/rand/v2"
	"slices"
)

// dice are the random numbers of one part of a trial: a step, a row, a column, an operator. Each part has its own,
// so a trial can be made again without some parts while the others stay as they were. That is how a trial shrinks.
type dice struct {
	*rand.Rand
	cuts *cuts
}

type cuts struct {
	cut  map[uint64]bool
	kept []uint64 // the parts of the last trial, outer ones first
}

func newDice(seed uint64, c *cuts) dice { return dice{rand.New(rand.NewPCG(seed, 0)), c} }

// fork returns the dice of a part that cannot be cut.
func (d dice) fork() dice { return newDice(d.Uint64(), d.cuts) }

// part returns the dice of a part, and false if it is cut.
func (d dice) part() (dice, bool) {
	id := d.Uint64()
	if !d.cuts.cut[id] {
		d.cuts.kept = append(d.cuts.kept, id)
	}
	return newDice(id, d.cuts), !d.cuts.cut[id]
}

// parts returns from least to most parts with their numbers, except those that are cut.
func (d dice) parts(least, most int) iter.Seq2[int, dice] {
	own := d.fork()
	return func(yield func(int, dice) bool) {
		for i := range least + own.IntN(most-least+1) {
			if part, ok := own.part(); ok && !yield(i, part) {
				return
			}
		}
	}
}

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

// column picks by the names of the columns, so that its choice stays when other columns are cut.
func (d dice) column(from []column) (column, bool) {
	roll := d.Uint64()
	if len(from) == 0 {
		return column{}, false
	}
	return slices.MaxFunc(from, func(a, b column) int { return mix(roll, a.name) - mix(roll, b.name) }), true
}

// columns picks different columns, at least one if there is any.
func (d dice) columns(from []column, most int) []column {
	var out []column
	add := func(d dice) {
		if c, ok := d.column(from); ok && !slices.Contains(names(out), c.name) {
			out = append(out, c)
		}
	}
	add(d)
	for _, d := range d.parts(0, most-1) {
		add(d)
	}
	return out
}

// mix returns a number that is not negative and depends on both.
func mix(roll uint64, name string) int {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // a hash takes everything
	return int(rand.NewPCG(roll, h.Sum64()).Uint64() >> 2)
}

// shrink cuts every part of a trial without which it still fails.
func shrink(seed uint64, fails func(*trial) bool) *trial {
	c := &cuts{cut: map[uint64]bool{}}
	again := func() *trial {
		c.kept = nil
		return newTrial(seed, c)
	}
	for smaller := true; smaller; {
		smaller = false
		again()
		kept := c.kept
		for _, id := range slices.Clone(kept) {
			if !slices.Contains(kept, id) { // it was in a part that is cut
				continue
			}
			c.cut[id] = true
			if fails(again()) {
				smaller, kept = true, c.kept
			} else {
				delete(c.cut, id)
			}
		}
	}
	return again()
}
