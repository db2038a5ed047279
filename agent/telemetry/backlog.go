package telemetry

import "maps"

// forwardStats holds the log forwarding metrics. All fields except errors count bytes.
type forwardStats struct{ backlog, sent, lost, errors int64 }

func (f *forwarder) stats() forwardStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.receiver.Address == "" {
		return f.totals
	}
	var backlog int64
	for _, state := range f.logs {
		for stream, l := range state.streams {
			f.skipLost(state, stream, l.oldest())
			backlog += max(l.written()-state.Sent[stream], 0)
		}
	}
	out := f.totals
	out.backlog = backlog
	return out
}

// skipLost advances a stream to the given offset and counts the skipped bytes as lost. The caller must hold f.mu.
func (f *forwarder) skipLost(state *forwardState, stream string, offset int64) {
	if lost := offset - state.Sent[stream]; lost > 0 {
		f.totals.lost += lost
		state.Sent[stream] = offset
		state.log.Warn("part of a log was removed before it could be forwarded", "stream", stream, "bytes", lost)
	}
}

// recordAck records that the receiver has acknowledged the byte range [from, to) of a stream. It returns a copy of
// state that can be saved without holding the lock.
func (f *forwarder) recordAck(state *forwardState, stream string, from, to int64) *forwardState {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.skipLost(state, stream, from)
	f.totals.sent += to - from
	state.Sent[stream] = max(state.Sent[stream], to)
	return &forwardState{Herd: state.Herd, Step: state.Step, Sent: maps.Clone(state.Sent)}
}

// forget stops forwarding the log in dir. Any unsent bytes are counted as lost.
func (f *forwarder) forget(dir string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if state := f.logs[dir]; state != nil {
		for stream, l := range state.streams {
			f.skipLost(state, stream, l.written())
		}
		delete(f.logs, dir)
	}
}

func (f *forwarder) countError() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.totals.errors++
}
