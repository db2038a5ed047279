package connector

import (
	"context"

	"github.com/runink/runink/sdk/connector/wire"
)

// GroupSink is a Sink that can write to several endpoints in one transaction. One process then serves all
// exactly-once streaming sinks that have the same Facts.SinkGroup.
type GroupSink interface {
	Sink
	// PublishGroup is like Publish, but makes all publications visible atomically. They hold the rows of one
	// checkpoint, in pipeline order. A sink without rows is omitted.
	//
	// Each sink keeps its own series. Some of the publications may be done while others are not, because an earlier
	// version of the pipeline may have published them separately.
	PublishGroup(ctx context.Context, group []SinkPublication) error
}

// SinkPublication is a publication together with its destination.
type SinkPublication struct {
	Endpoint    Endpoint
	Publication Publication
}

// publishGroup handles an OpPublishGroup request.
func (s *service) publishGroup(ctx context.Context, members []wire.Request) error {
	sink, ok := s.c.(GroupSink)
	if !ok {
		return errUnsupported("support writing several sinks in one transaction")
	}
	group, parts := make([]SinkPublication, len(members)), 0
	for i := range members {
		e, err := decodeEndpoint(members[i].Endpoint)
		if err != nil {
			return err
		}
		group[i] = SinkPublication{e, s.publicationOf(&members[i], parts)}
		parts += len(members[i].Parts)
	}
	return sink.PublishGroup(ctx, group)
}
