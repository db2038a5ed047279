package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/sdk/connector"
)

var _ connector.Continuer = (*kafkaConnector)(nil)

// Continue implements connector.Continuer, which lets a run resume where the previous run stopped. Position.At holds
// the next offset of each partition. A partition without a stored offset starts where the from= option says.
// Position.Note holds the topic ID, followed by the messageStamp of each partition's last message.
func (*kafkaConnector) Continue(ctx context.Context, e connector.Endpoint, from connector.Position) ([]connector.Split, connector.Position, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, from, err
	}
	s, ctx, err := open(ctx, &p, e.Auth)
	if err != nil {
		return nil, from, err
	}
	defer s.Close()
	splits, next, err := p.splitsAfter(ctx, s, from)
	return splits, next, explain(ctx, err, "inspect topic %s", p.topic)
}

func (p *parsedEndpoint) splitsAfter(ctx context.Context, s *session, from connector.Position) ([]connector.Split, connector.Position, error) {
	c, nextOffsets, lastRead := kadm.NewClient(s.Client), map[int32]int64{}, map[int32]messageStamp{}
	previousID, stamps, _ := strings.Cut(from.Note, " ")
	if err := errors.Join(json.Unmarshal([]byte(cmp.Or(from.At, "{}")), &nextOffsets), json.Unmarshal([]byte(cmp.Or(stamps, "{}")), &lastRead)); err != nil {
		return nil, from, fmt.Errorf("invalid position: %w", err)
	}
	ranges, err := p.offsetRanges(ctx, c)
	if err != nil || len(ranges) == 0 {
		return nil, from, err
	}
	id := ranges[0].topicID
	if err := checkSameTopic(id, previousID); err != nil {
		return nil, from, err
	}
	if err := p.checkOffsetsInRange(ctx, c, nextOffsets); err != nil {
		return nil, from, err
	}
	topic, err := describeTopic(ctx, c, p.topic)
	if err == nil {
		err = s.verifyHistory(ctx, &topic, lastRead, nextOffsets)
	}
	if err != nil {
		return nil, from, err
	}
	var out []connector.Split
	for _, x := range ranges {
		if offset, ok := nextOffsets[x.partition]; ok {
			x.from = offset
		}
		if x.from < x.to {
			out = append(out, p.split(x))
		}
		nextOffsets[x.partition] = max(x.from, x.to)
	}
	if lastRead, err = s.lastMessages(ctx, &topic, nextOffsets); err != nil {
		return nil, from, err
	}
	text, err := json.Marshal(nextOffsets)
	note, noteErr := json.Marshal(lastRead)
	return out, connector.Position{At: string(text), Note: id + " " + string(note)}, errors.Join(err, noteErr)
}

const rereadHint = "run the pipeline once with --reread to continue with the available messages"

// checkSameTopic returns an error if the topic's ID differs from the ID that earlier runs recorded.
func checkSameTopic(id, previousID string) error {
	if !idsDiffer(id, previousID) {
		return nil
	}
	return connector.Invalid(rereadHint, "the topic was recreated or belongs to another cluster: its ID is %s, but earlier runs read %s", id, previousID)
}

// checkOffsetsInRange returns an error if any offset is outside its partition's range.
func (p *parsedEndpoint) checkOffsetsInRange(ctx context.Context, c *kadm.Client, offsets map[int32]int64) error {
	var bounds topicBounds
	var err error
	if bounds.start, err = requireAllPartitions(c.ListStartOffsets(ctx, p.topic)); err != nil {
		return err
	}
	if bounds.end, err = requireAllPartitions(c.ListEndOffsets(ctx, p.topic)); err != nil {
		return err
	}
	for partition, offset := range mapsx.Sorted(offsets) {
		start, end := bounds.start[p.topic][partition].Offset, bounds.end[p.topic][partition].Offset
		switch {
		case offset < start:
			return connector.Invalid(rereadHint, "the broker deleted messages %d to %d of partition %d before any run read them", offset, start-1, partition)
		case offset > end:
			return connector.Invalid(rereadHint, "the topic was recreated or has lost messages: partition %d ends at offset %d, but earlier runs read up to %d", partition, end, offset)
		}
	}
	return nil
}
