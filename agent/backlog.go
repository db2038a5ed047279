package agent

import "maps"

// forwardStats are the metrics of log forwarding. All but errors are bytes of logs.
type forwardStats struct{ backlog, sent, lost, errors int64 }

func (f *forwarder) stats() forwardStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.to == "" {
		return f.totals
	}
	var backlog int64
	for _, u := range f.logs {
		for stream, l := range u.streams {
			f.skip(u, stream, l.oldest())
			backlog += max(l.written()-u.Sent[stream], 0)
		}
	}
	out := f.totals
	out.backlog = backlog
	return out
}

// skip counts the unsent bytes of a stream before an offset as lost. The caller holds mu.
func (f *forwarder) skip(u *unsent, stream string, to int64) {
	if gone := to - u.Sent[stream]; gone > 0 {
		f.totals.lost += gone
		u.Sent[stream] = to
		u.log.Warn("a part of a log was removed before it was sent", "stream", stream, "bytes", gone)
	}
}

// acknowledged records that the receiver has the bytes of a stream from one offset to another. It returns a copy of
// u that can be saved without the lock.
func (f *forwarder) acknowledged(u *unsent, stream string, from, to int64) *unsent {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.skip(u, stream, from)
	f.totals.sent += to - from
	u.Sent[stream] = max(u.Sent[stream], to)
	return &unsent{Herd: u.Herd, Step: u.Step, Sent: maps.Clone(u.Sent)}
}

// forget ends the forwarding of the log in a folder. What was not sent of it is lost.
func (f *forwarder) forget(dir string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if u := f.logs[dir]; u != nil {
		for stream, l := range u.streams {
			f.skip(u, stream, l.written())
		}
		delete(f.logs, dir)
	}
}

func (f *forwarder) failed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.totals.errors++
}
