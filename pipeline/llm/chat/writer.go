package chat

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// writer stores replies. Those that arrive during one write go into the next one together, because on a cluster each
// write is an entry in Raft's log.
type writer struct {
	cache cache
	turn  sync.Mutex // held during a write

	mu   sync.Mutex
	next *group
}

type group struct {
	entries []llmhost.Entry
	done    chan struct{}
	err     error
}

// write returns when the reply is stored.
func (w *writer) write(ctx context.Context, e llmhost.Entry, r *reply) (err error) {
	const op = "cache answers"
	if e.Value, err = json.Marshal(r); err != nil {
		return errs.Wrap(op, err)
	}
	w.mu.Lock()
	first := w.next == nil
	if first {
		w.next = &group{done: make(chan struct{})}
	}
	g := w.next
	g.entries = append(g.entries, e)
	w.mu.Unlock()
	if first {
		w.turn.Lock()
		w.mu.Lock()
		w.next = nil
		w.mu.Unlock()
		g.err = errs.Wrap(op, w.cache.store(ctx, g.entries))
		w.turn.Unlock()
		close(g.done)
	}
	<-g.done
	return g.err
}
