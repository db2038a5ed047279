package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/servers"
)

// Wherever the engine could take a checkpoint, the table must have received only whole transactions.
func TestWholeTransactions(t *testing.T) {
	const transactions, rows = 8, 21
	server := servers.StartKafka(t, servers.KafkaOptions{})
	for name, tt := range map[string]struct{ partitions, width int }{"large": {1, 60_000}, "spread": {3, 1}, "both": {3, 60_000}} {
		t.Run(name, func(t *testing.T) {
			o := newTopic(t, server, name, int32(tt.partitions))
			c, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.DefaultProduceTopic(name), kgo.TransactionalID(name), kgo.ProducerBatchCompression(kgo.NoCompression()))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			s := o.stream(t, wire.Stream{}, "changes", "upsert")
			s.ToEnd()
			var producer errgroup.Group
			producer.Go(func() (err error) {
				for n := range transactions + 1 {
					var messages []*kgo.Record
					for key := range rows {
						messages = append(messages, kgo.KeyStringRecord(fmt.Sprint(key), `{"v":"`+strings.Repeat("x", tt.width)+`"}`))
					}
					err = errors.Join(err, c.BeginTransaction(), c.ProduceSync(t.Context(), messages...).FirstErr(), c.EndTransaction(t.Context(), n != 2))
				}
				return err
			})
			received, unresumable, restarted := 0, map[string]bool{}, false
			for received < transactions*rows || len(unresumable) > 0 {
				head, data := s.Next()
				if data != "" {
					received, unresumable[head.Split] = received+(*head.Sections)[0].Count, true
				}
				if head.Position != "" {
					delete(unresumable, head.Split)
				}
				if len(unresumable) == 0 && received%rows != 0 {
					t.Fatalf("a checkpoint could follow %d rows", received)
				}
				if len(unresumable) == 0 && received > 0 && !restarted {
					s.Close()
					s, restarted = o.stream(t, wire.Stream{From: s.Positions}, "changes", "upsert"), true
				}
			}
			if err := producer.Wait(); err != nil || received != transactions*rows || s.ToEnd() != "" {
				t.Errorf("received %d rows, or more; the producer's error is %v", received, err)
			}
			if name == "spread" {
				wantPermanent(t, o.stream(t, wire.Stream{Copies: 2}, "changes", "upsert").Failure(), "parallel readers")
				o.stream(t, wire.Stream{Copies: 2}, "changes", "upsert", "transactions", "split").ToEnd()
			}
		})
	}
}

// Each word has the offsets of two partitions: the stable ones and the high watermarks in turn. The last two repeat.
func TestFindBoundary(t *testing.T) {
	for name, tt := range map[string]struct {
		listings  string
		wantQuiet bool
		want      string
	}{
		"half committed":        {"20 21 20 21 20 22 22 22", false, "22 true false"},
		"always open":           {"20 21 22 32 22 33", false, "22 false true"},
		"overlapping producers": {"20 23 20 24 20 24 25 25", true, "25 true false"},
		"abandoned":             {"22 32", false, "22 false false"},
	} {
		synctest.Test(t, func(t *testing.T) {
			words := strings.Fields(tt.listings)
			b, err := findBoundary(t.Context(), nil, tt.wantQuiet, func(bool) (map[int32]int64, error) {
				word := words[0]
				words = append(words[1:], words[len(words)-2])
				return map[int32]int64{0: int64(word[0] - '0'), 1: int64(word[1] - '0')}, nil
			})
			if got := fmt.Sprintf("%d%d %t %t", b.offsets[0], b.offsets[1], b.quiet, b.betweenCommits); err != nil || got != tt.want {
				t.Errorf("%s: got %s, %v; want %s", name, got, err, tt.want)
			}
		})
	}
}
