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

// publicationOf decodes a publication. Its rejected rows are sent as the data of the response, with firstPart added to
// their part numbers.
func (s *service) publicationOf(req *wire.Request, firstPart int) Publication {
	p := Publication{ID: req.Publication, Series: req.Series, Number: req.Number, Follows: req.Follows, AtLeastOnce: req.AtLeastOnce, Replaces: req.Replaces}
	if p.AtLeastOnce { // a retry may contain different rows; if it reused the ID, they would be dropped as duplicates
		p.ID = rand.Text()
	}
	if req.Refusals {
		lines := json.NewEncoder(s.w)
		p.Refuse = func(r Refused) error {
			r.Part += firstPart
			return lines.Encode(r)
		}
	}
	for i, part := range req.Parts {
		if s.files[part.FD] == nil || !p.Recurs() {
			s.files[part.FD] = os.NewFile(uintptr(part.FD), fmt.Sprintf("part %d", i))
		}
		p.Parts = append(p.Parts, Part{
			File: s.files[part.FD],
			Rows: part.Rows, Size: part.Size, Header: part.Header, Archive: part.Archive,
		})
	}
	return p
}

// publish handles an OpPublish request.
func (s *service) publish(ctx context.Context, sink Sink, e Endpoint, req *wire.Request) error {
	p := s.publicationOf(req, 0)
	ends, anyGrowing := make([]*pendingEnd, len(req.Parts)), false
	for i, part := range req.Parts {
		if part.Growing {
			ends[i], anyGrowing = &pendingEnd{done: make(chan struct{})}, true
			p.Parts[i].pending = ends[i]
		}
	}
	if !anyGrowing {
		return sink.Publish(ctx, e, p)
	}
	s.endRead = make(chan struct{})
	go s.readEnd(ends)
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

// readEnd reads the OpEnd request that completes the growing parts. If the input ends first, the run has failed.
func (s *service) readEnd(parts []*pendingEnd) {
	defer close(s.endRead)
	var req wire.Request
	err := s.requests.Decode(&req)
	if errors.Is(err, io.EOF) {
		err = errors.New("the run has failed") // not io.EOF, which a part's reader would interpret as a complete part
	}
	if err == nil && (req.Op != wire.OpEnd || len(req.Parts) != len(parts)) {
		err = fmt.Errorf("unexpected request %q with %d parts after a growing publication with %d parts", req.Op, len(req.Parts), len(parts))
	}
	for i, end := range parts {
		if end == nil {
			continue
		}
		end.err = err
		if err == nil {
			end.rows, end.size = req.Parts[i].Rows, req.Parts[i].Size
		}
		close(end.done)
	}
}
