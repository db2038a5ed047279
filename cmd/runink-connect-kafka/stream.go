package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// watchEvery is how often a stream looks for new partitions.
const watchEvery = 2 * time.Second

// Stream implements connector.Streamer. Each partition is a split, and is read by the copy whose number is the partition's
// modulo the number of copies.
func (*queue) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := locate(e)
	if err != nil {
		return err
	}
	s, ctx, err := open(ctx, &p, e.Auth, kgo.MetadataMinAge(watchEvery/4))
	if err != nil {
		return err
	}
	defer s.Close()
	f := &follower{session: s, admin: kadm.NewClient(s.Client), place: &p, feed: feed}
	if p.registry != nil {
		if f.registry, err = p.openRegistry(e.Auth); err != nil {
			return err
		}
		defer f.registry.close()
	}
	if err = f.start(ctx); err == nil {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return f.follow(ctx) })
		g.Go(func() error { return f.show(ctx, prefix+feed.ID+"-"+e.Block) })
		err = g.Wait()
	}
	return explain(ctx, err, "follow topic %s", p.topic)
}

// follower reads the partitions of one copy.
type follower struct {
	*session
	admin    *kadm.Client
	place    *place
	registry *registry // nil: messages are JSON
	feed     *connector.Feed

	origin origin
	tails  []*tail // by the numbers of their partitions
}

// origin is the topic as it was when the stream began. Every position has it beside the offset.
type origin struct {
	partitions int32 // from= is for these; later ones are read from their beginning
	id         string
}

// position returns the text for a partition that goes on at an offset. last is nil before the first message.
func (o origin) position(offset int64, last *witness) string {
	text := strings.TrimSpace(fmt.Sprint(offset, o.partitions) + " " + o.id)
	if last != nil {
		text += fmt.Sprintf(" @%d,%d,%d,%d", last.Offset, last.Epoch, last.Millis, last.Size)
	}
	return text
}

func parsePosition(text string) (offset int64, o origin, last *witness, err error) {
	place, seen, witnessed := strings.Cut(text, " @")
	if _, err = fmt.Sscan(place, &offset, &o.partitions); err == nil && witnessed {
		last = &witness{}
		_, err = fmt.Sscanf(seen, "%d,%d,%d,%d", &last.Offset, &last.Epoch, &last.Millis, &last.Size)
	}
	if err != nil {
		return 0, o, nil, fmt.Errorf("read the position %q: %w", text, err)
	}
	if fields := strings.Fields(place); len(fields) > 2 {
		o.id = fields[2]
	}
	return offset, o, last, nil
}

// start finds the origin.
func (f *follower) start(ctx context.Context) error {
	topic, err := detail(ctx, f.admin, f.place.topic)
	if err != nil {
		return err
	}
	f.origin = origin{int32(len(topic.Partitions)), idOf(topic)}
	for partition := range f.origin.partitions {
		if text, ok := f.feed.From[f.place.splitName(partition)]; ok {
			_, f.origin, _, err = parsePosition(text)
			break
		}
	}
	return err
}

var errMoved = errors.New("the topic has other partitions or leaders")

// follow reads until something fails that a new look at the topic does not cure.
func (f *follower) follow(ctx context.Context) error {
	const pause, tries = 100 * time.Millisecond, 100
	for failed := 0; ; failed++ {
		topic, err := f.look(ctx)
		if err == nil {
			err = f.adopt(ctx, &topic)
		}
		if err != nil {
			return err
		}
		began := time.Now()
		if err = f.read(ctx, &topic); time.Since(began) > watchEvery {
			failed = 0
		}
		if errors.Is(err, kerr.OffsetOutOfRange) {
			if lost := f.place.within(ctx, f.admin, f.offsets()); lost != nil {
				return lost
			}
			return errors.New("a server does not have an offset that lies within its partition")
		}
		if !errors.Is(err, errMoved) && !kerr.IsRetriable(err) || failed == tries {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (f *follower) look(ctx context.Context) (kadm.TopicDetail, error) {
	topic, err := detail(ctx, f.admin, f.place.topic)
	if err == nil {
		err = sameTopic(idOf(topic), f.origin.id)
	}
	return topic, err
}

func (f *follower) offsets() map[int32]int64 {
	out := map[int32]int64{}
	for _, t := range f.tails {
		out[t.partition] = t.at
	}
	return out
}

// adopt announces the partitions of this copy, and sends the first position of each new one.
func (f *follower) adopt(ctx context.Context, topic *kadm.TopicDetail) (err error) {
	var names []string
	var extracts []extract
	known := len(f.tails)
	for partition := int32(f.feed.Copy); int(partition) < len(topic.Partitions); partition += int32(f.feed.Copies) {
		name := f.place.splitName(partition)
		if names = append(names, name); len(names) <= known {
			continue
		}
		t := &tail{cursor: cursor{partition: partition}, name: name}
		if text, ok := f.feed.From[name]; ok {
			if t.at, _, t.last, err = parsePosition(text); err != nil {
				return err
			}
		} else if partition < f.origin.partitions {
			if extracts == nil {
				if extracts, err = f.place.extracts(ctx, f.admin); err != nil {
					return err
				}
			}
			i := slices.IndexFunc(extracts, func(x extract) bool { return x.partition == partition })
			if i < 0 {
				return fmt.Errorf("the servers name no offsets of partition %d", partition)
			}
			t.at = extracts[i].from
		}
		f.tails = append(f.tails, t)
	}
	if err := f.feed.Splits(names); err != nil {
		return err
	}
	for _, t := range f.tails[known:] {
		if err := f.feed.Send(connector.Piece{Split: t.name, Position: f.origin.position(t.at, t.last)}); err != nil {
			return err
		}
	}
	return nil
}

// read has one reader for each server, until one fails or the topic has changed.
func (f *follower) read(ctx context.Context, topic *kadm.TopicDetail) error {
	led, last := map[int32][]*tail{}, map[int32]witness{}
	for _, t := range f.tails {
		leader := topic.Partitions[t.partition].Leader
		if leader < 0 {
			return fmt.Errorf("partition %d: %w", t.partition, kerr.LeaderNotAvailable)
		}
		if led[leader] = append(led[leader], t); t.last != nil {
			last[t.partition] = *t.last
		}
	}
	if err := f.verify(ctx, topic, last, f.offsets()); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for leader, tails := range led {
		g.Go(func() error { return f.newReader().run(ctx, topic, leader, tails) })
	}
	g.Go(func() error { return f.watch(ctx, topic) })
	return g.Wait()
}

func (f *follower) watch(ctx context.Context, topic *kadm.TopicDetail) error {
	for {
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		now, err := f.look(ctx)
		if err != nil {
			return err
		}
		if !maps.EqualFunc(now.Partitions, topic.Partitions, func(a, b kadm.PartitionDetail) bool { return a.Leader == b.Leader }) {
			return errMoved
		}
	}
}

// show stores committed positions as the offsets of a group, where monitors of lag look for them. No run reads them, so a
// failure is only logged.
func (f *follower) show(ctx context.Context, group string) error {
	for failing := false; ; {
		var committed map[string]string
		select {
		case committed = <-f.feed.Committed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		topic, err := f.look(ctx)
		var offsets kadm.Offsets
		for partition := int32(f.feed.Copy); err == nil && int(partition) < len(topic.Partitions); partition += int32(f.feed.Copies) {
			if text, ok := committed[f.place.splitName(partition)]; ok {
				var at int64
				at, _, _, err = parsePosition(text)
				offsets.AddOffset(f.place.topic, partition, at, -1)
			}
		}
		if err == nil && len(offsets) > 0 {
			err = f.admin.CommitAllOffsets(ctx, group, offsets)
		}
		if err != nil && !failing && ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "group %s does not show how far topic %s was read: %v\n", group, f.place.topic, err)
		}
		failing = err != nil
	}
}
