// Package iolock provides the lock for critical sections that wait for a disk, the network or a timer.
//
// Under testing/synctest, time stands still while a goroutine waits for a sync.Mutex. If the holder waits for time to
// pass, the cluster simulation hangs. This lock waits on a channel instead. Use sync.Mutex everywhere else, because it
// is faster.
package iolock

import (
	"context"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"
)

const exclusive = math.MaxInt64

// Mutex is a reader/writer lock that serves its waiters in order. The zero value is unlocked.
type Mutex struct {
	once    sync.Once
	weights *semaphore.Weighted
}

func (m *Mutex) semaphore() *semaphore.Weighted {
	m.once.Do(func() { m.weights = semaphore.NewWeighted(exclusive) })
	return m.weights
}

func (m *Mutex) acquire(weight int64) {
	if err := m.semaphore().Acquire(context.Background(), weight); err != nil {
		panic(err) // unreachable, because the context is never done
	}
}

// Lock locks m for writing.
func (m *Mutex) Lock() { m.acquire(exclusive) }

// TryLock locks m for writing if that needs no wait, and reports whether it did.
func (m *Mutex) TryLock() bool { return m.semaphore().TryAcquire(exclusive) }

// Unlock undoes Lock.
func (m *Mutex) Unlock() { m.semaphore().Release(exclusive) }

// RLock locks m for reading.
func (m *Mutex) RLock() { m.acquire(1) }

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() { m.semaphore().Release(1) }
