package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// sourceGroup reads the sources of one feed: a single source, or the tables of one Kafka cluster.
type sourceGroup struct {
	*session
	admin     *kadm.Client
	feed      *connector.Feed
	followers []*follower
	ledgers   map[string]*ledger // by transaction topic; nil before the first round

	inRounds bool      // see errTransactional
	planned  time.Time // when the unfinished round was planned; zero between rounds
	withheld bool      // the engine still withholds the snapshot, so positions within the round are harmless
}

// Stream implements connector.Streamer. Each partition is a split. A source can run as several parallel copies, and
// partition p is read by the copy with index p modulo the number of copies.
func (*kafkaConnector) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	s, ctx, err := open(ctx, &p, e.Auth, kgo.MetadataMinAge(watchInterval/4))
	if err != nil {
		return err
	}
	defer s.Close()
	g, sources := &sourceGroup{session: s, admin: kadm.NewClient(s.Client), feed: feed}, feed.Tables
	if len(sources) == 0 {
		sources = []connector.Table{{Endpoint: e}}
	}
	var topics []string
	for i, source := range sources {
		p, err := parseEndpoint(source.Endpoint)
		if err != nil {
			return err
		}
		f := &follower{sourceGroup: g, endpoint: &p, source: source, index: i}
		if p.registryURLs != nil {
			if f.registry, err = p.openRegistry(e.Auth); err != nil {
				return err
			}
			defer f.registry.close()
		}
		if err = f.loadOrigin(ctx); err == nil {
			err = f.loadTableConfigs(ctx)
		}
		if err != nil {
			return explain(ctx, err, "follow topic %s", p.topic)
		}
		g.followers, topics = append(g.followers, f), append(topics, p.topic)
	}
	tasks, taskCtx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return g.follow(taskCtx) })
	tasks.Go(func() error { return g.exportCommitted(taskCtx) })
	return explain(ctx, tasks.Wait(), "follow topic %s", strings.Join(topics, ", "))
}

// follow reads messages. After an error, it refreshes the topics' metadata and retries. It returns if the error
// persists or is not retryable.
func (g *sourceGroup) follow(ctx context.Context) error {
	const delay, maxFailures = 100 * time.Millisecond, 100
	for failures := 0; ; failures++ {
		if err := g.assign(ctx); err != nil {
			return err
		}
		started := time.Now()
		err := g.read(ctx)
		if errors.Is(err, errTransactional) {
			g.inRounds = true
			continue
		}
		if time.Since(started) > watchInterval {
			failures = 0
		}
		if errors.Is(err, kerr.OffsetOutOfRange) {
			for _, f := range g.followers {
				if err := f.endpoint.checkOffsetsInRange(ctx, g.admin, f.offsets()); err != nil {
					return f.named(err)
				}
			}
			return errors.New("a broker does not have an offset that is within its partition's range")
		}
		if !errors.Is(err, errTopicChanged) && !kerr.IsRetriable(err) || failures == maxFailures {
			return err
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// named adds the topic to an error, if the group has several.
func (f *follower) named(err error) error {
	if err == nil || len(f.followers) == 1 {
		return err
	}
	return fmt.Errorf("topic %s: %w", f.endpoint.topic, err)
}

func (g *sourceGroup) allTails() (all []*partitionTail) {
	for _, f := range g.followers {
		all = append(all, f.tails...)
	}
	return all
}

// assign tells the feed which partitions this copy reads, and sends the initial position of each new partition.
func (g *sourceGroup) assign(ctx context.Context) error {
	var added []*partitionTail
	for _, f := range g.followers {
		known := len(f.tails)
		if err := f.assignPartitions(ctx); err != nil {
			return f.named(err)
		}
		added = append(added, f.tails[known:]...)
	}
	var names []string
	for _, t := range g.allTails() {
		names = append(names, t.name)
	}
	if err := g.feed.Splits(names); err != nil {
		return err
	}
	for _, t := range added {
		if err := g.feed.Send(connector.Piece{Split: t.name, Position: t.position(t.offset)}); err != nil {
			return err
		}
	}
	// Only rounds end the snapshots of several tables in one checkpoint.
	g.inRounds = g.inRounds || len(g.followers) > 1 && len(names) > 0 && !g.isDivided()
	return nil
}

// isDivided reports whether several copies read the group's partitions.
func (g *sourceGroup) isDivided() bool {
	return g.feed.Copies > 1 && slices.ContainsFunc(g.followers, func(f *follower) bool { return f.origin.partitions > 1 })
}

// read runs one reader per topic and broker, until a reader fails or a topic changes.
func (g *sourceGroup) read(ctx context.Context) error {
	var readers []*brokerReader
	for _, f := range g.followers {
		more, err := f.newReaders(ctx)
		if err != nil {
			return f.named(err)
		}
		readers = append(readers, more...)
	}
	tasks, ctx := errgroup.WithContext(ctx)
	if g.inRounds {
		tasks.Go(func() error { return g.readInRounds(ctx, readers) })
	} else {
		for _, r := range readers {
			tasks.Go(func() error { return r.named(r.run(ctx)) })
		}
	}
	for _, f := range g.followers {
		tasks.Go(func() error { return f.named(f.watch(ctx)) })
	}
	return tasks.Wait()
}

func (g *sourceGroup) exportCommitted(ctx context.Context) error {
	for {
		select {
		case committed := <-g.feed.Committed:
			for _, f := range g.followers {
				f.exportOffsets(ctx, committed)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
