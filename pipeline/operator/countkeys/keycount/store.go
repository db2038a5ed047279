package keycount

import (
	"errors"
	"sync"
)

// store has the keys of one stream.
type store struct{ shards []shard }

// shardsFor gives each worker a shard of its own, if the memory allows it.
func shardsFor(workers int, memory int64) int64 {
	const least = 4 * buckets * blockSize
	return max(min(int64(workers), memory/least), 1)
}

// newStore makes a store that keeps memory bytes of keys, and writes the others to disk if there is one.
func newStore(room Room, memory int64) *store {
	s := &store{make([]shard, shardsFor(room.Workers, memory))}
	share := max(memory/int64(len(s.shards)), blockSize)
	for i := range s.shards {
		s.shards[i] = shard{space: room.Disk, memory: newArena(share)}
	}
	return s
}

func (s *store) add(worker int, keys []Key) error {
	return s.shards[worker%len(s.shards)].add(keys)
}

// sort must come before size and read.
func (s *store) sort() {
	var wg sync.WaitGroup
	for i := range s.shards {
		wg.Go(s.shards[i].sort)
	}
	wg.Wait()
}

// size returns how many keys a bucket has.
func (s *store) size(b int) (n int) {
	for i := range s.shards {
		sh := &s.shards[i]
		n += int(sh.filled[b]) + len(sh.full[b])*blockKeys
		for k := range sh.runs {
			n += int(sh.runs[k].starts[b+1] - sh.runs[k].starts[b])
		}
	}
	return n
}

// read passes copies of the keys of a bucket to use, in pieces, until that returns false. It reports whether it has passed all.
// buf has room for transferKeys.
func (s *store) read(b int, buf []Key, use func([]Key) bool) (all bool, err error) {
	for i := range s.shards {
		sh, piece := &s.shards[i], buf[:0]
		for keys := range sh.inMemory(b) {
			// The keys are copied for the same reason as in shard.sort.
			if piece = append(piece, keys...); len(piece) >= 16*blockKeys {
				if !use(piece) {
					return false, nil
				}
				piece = piece[:0]
			}
		}
		if !use(piece) {
			return false, nil
		}
		for k := range sh.runs {
			r := &sh.runs[k]
			for at, end := int64(r.starts[b]), int64(r.starts[b+1]); at < end; at += transferKeys {
				piece := buf[:min(end-at, transferKeys)]
				if _, err := sh.file.ReadAt(bytesOf(piece), r.at+at*keySize); err != nil || !use(piece) {
					return false, err
				}
			}
		}
	}
	return true, nil
}

func (s *store) close() (err error) {
	for i := range s.shards {
		sh := &s.shards[i]
		err = errors.Join(err, sh.memory.close())
		if sh.file != nil {
			err = errors.Join(err, sh.file.Close())
		}
	}
	s.shards = nil
	return err
}
