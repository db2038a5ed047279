package kafka

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/sdk/connector"
)

// position selects an offset in every partition of a topic: the earliest or latest offset, a fixed offset, or the
// first message at or after a timestamp.
type position struct {
	end    string // earliest or latest; if empty, time or offset applies
	time   time.Time
	offset int64
}

// The two ends of a topic.
const (
	earliest = "earliest"
	latest   = "latest"
)

func parsePositionOption(option, text, fallback string) (position, error) {
	switch text {
	case "":
		return position{end: fallback}, nil
	case earliest, latest:
		return position{end: text}, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 {
		return position{offset: n}, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02"} {
		if t, err := time.Parse(layout, text); err == nil {
			return position{time: t}, nil
		}
	}
	return position{}, connector.InvalidField(option, "use earliest, latest, an offset, or a timestamp such as 2024-05-31T06:00:00Z", "invalid topic position %q", text)
}

// topicBounds holds the start and end offsets of a topic's partitions.
type topicBounds struct{ start, end kadm.ListedOffsets }

// resolve returns the position's offset in each partition.
func (p position) resolve(ctx context.Context, c *kadm.Client, topic string, bounds topicBounds) (map[int32]int64, error) {
	var times kadm.ListedOffsets
	if !p.time.IsZero() {
		var err error
		if times, err = c.ListOffsetsAfterMilli(ctx, p.time.UnixMilli(), topic); err == nil {
			err = times.Error()
		}
		if err != nil {
			return nil, err
		}
	}
	out := map[int32]int64{}
	for partition, end := range bounds.end[topic] {
		start := bounds.start[topic][partition].Offset
		offset := p.offset
		switch {
		case p.end == earliest:
			offset = start
		case p.end == latest:
			offset = end.Offset
		case times != nil:
			offset = times[topic][partition].Offset
		case offset < start:
			return nil, connector.Invalid("use earliest to read the remaining messages", "partition %d starts at offset %d: the broker has deleted earlier messages", partition, start)
		}
		out[partition] = min(offset, end.Offset)
	}
	return out, nil
}
