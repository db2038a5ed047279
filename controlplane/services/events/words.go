package events

import (
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/errs"
)

// eventWords puts Barn's events into the words of the API, once for all streams: a stream costs
// what is sent on it. Nothing is kept while there is no stream. Safe for concurrent use.
type eventWords struct {
	mu        sync.Mutex
	streams   int
	new, last map[barn.Cursor]*saidEvent // nil values: nobody says a word
}

// saidEvent is an event as operators are told of it, and as others are, who do not learn who did
// it. Both are shared and for reading only.
type saidEvent struct{ operator, others *v1.Event }

// maxWords bounds a generation of words: when so many are new, those not used since that happened
// last go. Two hold the events that Barn keeps.
const maxWords = 32 << 10

// open begins a stream, until the function that it returns is called.
func (w *eventWords) open() (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams++
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.streams--; w.streams == 0 {
			w.new, w.last = nil, nil
		}
	}
}

// of returns what is said of each event, nil for those that say nothing. v is a state that is not
// older than the events.
func (w *eventWords) of(v barn.View, evs []barn.Event) ([]*saidEvent, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := make([]*saidEvent, len(evs))
	var by *barn.AuditRecord // of the entry of the event before
	for i, e := range evs {
		if i > 0 && e.Cursor.Index != evs[i-1].Cursor.Index {
			by = nil
		}
		said, ok := w.new[e.Cursor]
		if !ok {
			said, ok = w.last[e.Cursor]
		}
		if !ok {
			var err error
			if by == nil {
				if by, err = auditOf(v, e.Cursor.Index); err != nil {
					return nil, err
				}
			}
			if said, err = sayEvent(v, e, by); err != nil {
				return nil, err
			}
		}
		if w.new == nil || len(w.new) >= maxWords {
			w.new, w.last = map[barn.Cursor]*saidEvent{}, w.new
		}
		w.new[e.Cursor], out[i] = said, said
	}
	return out, nil
}

// auditOf returns the audit record of an entry, an empty one if there is none.
func auditOf(v barn.View, index uint64) (*barn.AuditRecord, error) {
	val, ok := v.Get(barn.AuditKey(index))
	if !ok {
		return &barn.AuditRecord{}, nil
	}
	r, err := barn.ParseAudit(val.Data)
	if err != nil {
		return nil, errs.E(errs.Corrupt, "watch events", "%w", err).WithField(barn.AuditKey(index))
	}
	return &r, nil
}

// sayEvent asks the owner of the key's table what happened; nil if nobody says a word.
func sayEvent(v barn.View, e barn.Event, by *barn.AuditRecord) (*saidEvent, error) {
	for _, owner := range []func() (*v1.Event, error){
		func() (*v1.Event, error) { return identity.Event(e, by.Detail) },
		func() (*v1.Event, error) { return runs.Event(v, e, by.Kind) },
		func() (*v1.Event, error) { return schedules.Event(e) },
		func() (*v1.Event, error) { return secrets.Event(e, by.Kind) },
		func() (*v1.Event, error) { return governance.Event(e) },
	} {
		x, err := owner()
		if err != nil {
			return nil, err
		}
		if x == nil {
			continue
		}
		x.Cursor, x.Command, x.Time = e.Cursor.String(), by.Kind, timestamppb.New(e.Time)
		said := &saidEvent{x, x}
		if by.Principal != "" {
			said.operator = &v1.Event{
				Cursor: x.Cursor, Time: x.Time, Kind: x.Kind, Name: x.Name, Herd: x.Herd, State: x.State, Message: x.Message,
				Command: x.Command, Principal: by.Principal,
			}
		}
		return said, nil
	}
	return nil, nil
}
