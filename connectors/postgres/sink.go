package postgres

import (
	"context"

	"github.com/runink/runink/sdk/connector"
)

// Publish implements connector.Sink. A single transaction writes the rows and records the publication ID. A
// publisher that crashes therefore leaves nothing behind, and a retry after a successful commit finds the ID.
func (d *database) Publish(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	return d.PublishGroup(ctx, []connector.SinkPublication{{Endpoint: e, Publication: p}})
}

// PublishGroup implements connector.GroupSink.
func (d *database) PublishGroup(ctx context.Context, group []connector.SinkPublication) error {
	s, writes, err := d.begin(ctx, group)
	if err != nil {
		return err
	}
	err = s.publish(ctx, writes)
	if err != nil || !group[0].Publication.Recurs() {
		closeNow(ctx, s.conn) // this also rolls back a failed transaction
	} else {
		d.swapSession(s)
	}
	for i := 0; i < len(writes) && err == nil; i++ {
		err = writes[i].reportRejected()
	}
	return err
}

// Follow implements connector.Follower, which lets the server receive rows while the run is still producing them.
// Publish can already read parts that are still being written, so Follow just calls it.
func (d *database) Follow(ctx context.Context, e connector.Endpoint, p connector.Publication) error {
	return d.Publish(ctx, e, p)
}

// Check implements connector.Checker. It verifies that the table exists and has every input column. With
// mode=replace or overwrite, it also verifies that deleting the table's rows would not modify other tables.
func (d *database) Check(ctx context.Context, e connector.Endpoint) error {
	s, err := d.newSession(ctx, e)
	if err != nil {
		return err
	}
	defer closeNow(ctx, s.conn)
	w, err := s.newWriter(ctx, e)
	if err != nil {
		return err
	}
	if e.Follow {
		return w.explain(w.warnAboutCascades(ctx))
	}
	if !w.endpoint.deletesRows() {
		return nil
	}
	return w.explain(w.checkReplaceable(ctx))
}

// begin returns a session with an open transaction. It reuses the previous publication's session if the connection is
// still alive and the tables have not changed.
func (d *database) begin(ctx context.Context, group []connector.SinkPublication) (*sinkSession, []*tableWrite, error) {
	if s := d.swapSession(nil); s != nil {
		if writes, err := s.begin(ctx, group); err == nil {
			return s, writes, nil
		}
		closeNow(ctx, s.conn) // if the problem persists, the new connection reports it
	}
	s, err := d.newSession(ctx, group[0].Endpoint)
	if err != nil {
		return nil, nil, err
	}
	writes, err := s.begin(ctx, group)
	if err != nil {
		closeNow(ctx, s.conn)
		return nil, nil, err
	}
	return s, writes, nil
}

// swapSession stores s and returns the previously stored session.
func (d *database) swapSession(s *sinkSession) *sinkSession {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.session, s = s, d.session
	return s
}
