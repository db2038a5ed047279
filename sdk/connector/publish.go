package connector

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/runink/runink/sdk/connector/wire"
)

// publish answers a request to publish. Refused rows are its data.
func (s *service) publish(ctx context.Context, sink Sink, e Endpoint, req *wire.Request) error {
	p := Publication{ID: req.Publication, Series: req.Series, Number: req.Number, Follows: req.Follows, AtLeastOnce: req.AtLeastOnce}
	if p.AtLeastOnce { // after a fault other rows come in the place of these, and a known id would have them dropped
		p.ID = rand.Text()
	}
	if req.Refusals {
		lines := json.NewEncoder(s.w)
		p.Refuse = func(r Refused) error { return lines.Encode(r) }
	}
	grow, grows := make([]*growing, len(req.Parts)), false
	for i, part := range req.Parts {
		if s.files[part.FD] == nil || !p.Recurs() {
			s.files[part.FD] = os.NewFile(uintptr(part.FD), fmt.Sprintf("part %d", i))
		}
		p.Parts = append(p.Parts, Part{
			File: s.files[part.FD],
			Rows: part.Rows, Size: part.Size, Header: part.Header, Archive: part.Archive,
		})
		if part.Growing {
			grow[i], grows = &growing{known: make(chan struct{})}, true
			p.Parts[i].growing = grow[i]
		}
	}
	if !grows {
		return sink.Publish(ctx, e, p)
	}
	s.ended = make(chan struct{})
	go s.end(grow)
	if f, ok := sink.(Follower); ok {
		return f.Follow(ctx, e, p)
	}
	for i := range p.Parts {
		if err := p.Parts[i].End(ctx); err != nil {
			return err
		}
	}
	return sink.Publish(ctx, e, p)
}

// end reads how growing parts end. The run that does not say it has failed.
func (s *service) end(parts []*growing) {
	defer close(s.ended)
	var req wire.Request
	err := s.requests.Decode(&req)
	if errors.Is(err, io.EOF) {
		err = errors.New("the run has failed") // for a reader, io.EOF would be the end of a complete part
	}
	if err == nil && (req.Op != wire.OpEnd || len(req.Parts) != len(parts)) {
		err = fmt.Errorf("%q of %d parts follows a publication of %d that grows", req.Op, len(req.Parts), len(parts))
	}
	for i, g := range parts {
		if g == nil {
			continue
		}
		if g.err = err; err == nil {
			g.rows, g.size = req.Parts[i].Rows, req.Parts[i].Size
		}
		close(g.known)
	}
}
