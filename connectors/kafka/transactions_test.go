package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// tableFeed applies the changes of several tables as the engine would.
type tableFeed struct {
	*connectortest.Stream
	t       *testing.T
	changes string
	topics  []*topic
	rows    map[string]string // by key
}

func followTables(t *testing.T, changes string, topics ...*topic) *tableFeed {
	f := &tableFeed{t: t, changes: changes, topics: topics, rows: map[string]string{}}
	f.restart()
	return f
}

func (f *tableFeed) restart() {
	var from wire.Stream
	if f.Stream != nil {
		f.Close()
		from.From = f.Positions
	}
	for _, o := range f.topics {
		e := o.endpoint(false, "changes", f.changes)
		e.Block, e.Follow = o.name, true
		encoded, err := json.Marshal(e)
		if err != nil {
			f.t.Fatal(err)
		}
		from.Tables = append(from.Tables, wire.Table{Endpoint: encoded})
	}
	f.Stream = f.topics[0].stream(f.t, from, "changes", f.changes)
}

// toCheckpoint reads up to the next point at which a checkpoint could publish rows.
func (f *tableFeed) toCheckpoint() {
	for unresumable := map[string]bool{}; ; {
		head, data := f.Next()
		for rest := []byte(data); len(rest) > 0; {
			var c wire.Change
			var err error
			if rest, err = c.Decode(rest); err != nil {
				f.t.Fatal(err)
			}
			if unresumable[head.Split] = true; c.Kind == wire.Put {
				f.rows[string(c.Key)] = string(c.Row)
			}
		}
		if head.Position != "" {
			delete(unresumable, head.Split)
		}
		if len(unresumable) == 0 && head.Consistent {
			return
		}
	}
}

// Each transaction writes its number to a row in every partition, and to a row that all producers share. With two
// producers, some transaction is open at every moment.
func TestWholeTransactions(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	for name, tt := range map[string]struct{ topics, partitions, producers, width int }{
		"large": {1, 1, 1, 300_000}, "spread": {1, 3, 1, 0}, "topics": {2, 2, 1, 0}, "overlapping": {1, 1, 2, 0}, "all": {2, 2, 3, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var topics []*topic
			for i := range tt.topics {
				topics = append(topics, newTopic(t, server, fmt.Sprint(name, i), int32(tt.partitions)))
			}
			var clients []*kgo.Client
			for i := range tt.producers {
				c, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.TransactionalID(fmt.Sprint(name, i)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				clients = append(clients, c)
			}
			const aborted = 2
			rows := 2 * tt.topics * tt.partitions
			value := func(n int) string { return fmt.Sprintf(`{"n":"%06d%s"}`, n, strings.Repeat("x", tt.width)) }
			f, enough, last := followTables(t, "upsert", topics...), make(chan bool, 1), 0
			var producer errgroup.Group
			producer.Go(func() (err error) {
				for n := 0; err == nil && len(enough) == 0; n++ {
					c := clients[n%tt.producers]
					err, last = errors.Join(c.EndTransaction(t.Context(), n-tt.producers != aborted), c.BeginTransaction()), n
					for i := range rows + 1 {
						m := kgo.KeyStringRecord(fmt.Sprint(n%tt.producers, i), value(n))
						if m.Topic, m.Partition = topics[i%tt.topics].name, int32(i/tt.topics%tt.partitions); i == rows {
							m.Key = []byte("shared")
						}
						err = errors.Join(err, c.ProduceSync(t.Context(), m).FirstErr(), retry.Sleep(t.Context(), time.Millisecond))
					}
				}
				for _, c := range clients {
					err = errors.Join(err, c.EndTransaction(t.Context(), true))
				}
				return err
			})
			next := func() {
				for before := f.rows["shared"]; f.rows["shared"] == before; {
					f.toCheckpoint()
					newest := ""
					for i := range tt.producers * rows {
						got, first := f.rows[fmt.Sprint(i/rows, i%rows)], f.rows[fmt.Sprint(i/rows, 0)]
						if newest = max(newest, got); got != first || got == value(aborted) {
							t.Fatalf("a checkpoint could have the rows %.14v", f.rows)
						}
					}
					if f.rows["shared"] != newest {
						t.Fatalf("the shared row is not the newest of %.14v", f.rows)
					}
				}
			}
			for range 3 {
				next()
				next()
				f.restart()
			}
			enough <- true
			if err := producer.Wait(); err != nil {
				t.Fatal(err)
			}
			for f.rows["shared"] != value(last) {
				next()
			}
			if name == "spread" {
				wantPermanent(t, topics[0].stream(t, wire.Stream{Copies: 2}, "changes", "upsert").Failure(), "parallel readers")
				topics[0].stream(t, wire.Stream{Copies: 2}, "changes", "upsert", "transactions", "split").ToEnd()
			}
		})
	}
}

// Each word is a step. The letters a and b are messages in two partitions, and A and B are markers. Only the last step
// ends at a boundary.
func TestProducerWatch(t *testing.T) {
	tails := map[rune]*partitionTail{'a': {}, 'b': {}}
	for name, steps := range map[string]string{
		"half committed":          "b - - B -",
		"writing":                 "a a a",
		"commits and writes":      "ab AaBb -",
		"a marker is late":        "ab Aa B - a -",
		"a message is seen later": "aA b - B -",
	} {
		p, words := newProducerWatch(), strings.Fields(steps)
		for i, word := range words {
			for _, c := range strings.Trim(word, "-") {
				p.observe(i+1, tails[c|0x20], transactionalBatch{isMarker: c < 'a'})
			}
			if got := p.atBoundary(i + 1); got != (i == len(words)-1) {
				t.Errorf("%s: step %d is a boundary: %t", name, i+1, got)
			}
		}
	}
}

// A row keeps its last message in the log, even if an earlier message commits later.
func TestLateCommit(t *testing.T) {
	p := tablePartition{overwritten: map[string]bool{}}
	if err := p.restore((&tablePartition{ahead: map[int64]int64{2: 3}}).suffix()); err != nil {
		t.Fatal(err)
	}
	for offset, m := range []struct {
		producer int64
		key      string
		want     bool
	}{{1, "a", true}, {2, "a", true}, {2, "b", false}, {2, "b", true}} {
		if got := p.needsApplying(&kgo.Record{Offset: int64(offset), ProducerID: m.producer}, []byte(m.key)); got != m.want {
			t.Errorf("offset %d is applied: %t", offset, got)
		}
	}
}

// The scripts have these words. a1 is the event that sets row a to 1 in transaction 1, and 1 is the end of that
// transaction. Every transaction sets the rows a and b, in two partitions of a table, and c, in another table. =1 waits
// for that state, and allows only the previous state meanwhile. The messages of a script that expires some are an hour old.
func TestDebeziumTransactions(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	for name, script := range map[string]string{
		"late-events":    "a1 b1 c1 1 a2 2 a3 3 =1 c2 b2 b3 =2 restart c3 =3",
		"late-end":       "a1 b1 c1 1 a2 b2 c2 a3 =1 restart 2 =2",
		"duplicates":     "a1 b1 c1 1 a2 b2 c2 2 =2 a3 c3 a1 b1 1 a2 2 a3 3 restart =2 b2 b3 =3",
		"expired-ends":   "a1 b1 c1 1 expire-ends a2 b2 c2 2 a3 =2",
		"expired-events": "a1 b1 c1 1 expire-events a2 b2 c2 2 a3 =2",
		"added-table":    "one-table a1 b1 c1 1 a2 =1 b2 2 =2 c2 a3 b3 3 two-tables =2 c3 =3",
	} {
		t.Run(name, func(t *testing.T) {
			x, y, ends := newTopic(t, server, name+".public.x", 2), newTopic(t, server, name+".public.y", 1), newTopic(t, server, name+".transaction", 1)
			f, previous := &tableFeed{t: t, changes: "debezium", topics: []*topic{x, y}, rows: map[string]string{}}, ""
			at := time.Now()
			if strings.Contains(script, "expire") {
				at = at.Add(-time.Hour)
			}
			for i, word := range strings.Fields(script) {
				m := &kgo.Record{Key: []byte(word[:1]), Timestamp: at.Add(time.Duration(i) * time.Millisecond)}
				switch {
				case word == "one-table":
					f.topics = f.topics[:1]
				case word == "restart", word == "two-tables":
					f.topics = f.topics[:2]
					f.restart()
				case word == "expire-ends":
					ends.expire(t)
				case word == "expire-events":
					y.expire(t)
				case word[0] == '=':
					if f.Stream == nil {
						f.restart()
					}
					for want, got := `{"n":`+word[1:]+"}", ""; got != want; previous = got {
						f.toCheckpoint()
						if got = f.rows["a"]; got != want && got != previous || f.rows["b"] != got || len(f.topics) > 1 && f.rows["c"] != got {
							t.Fatalf("word %d: a checkpoint could have the rows %v", i, f.rows)
						}
					}
				case len(word) == 1:
					m.Value = fmt.Appendf(nil, `{"status":"END","id":"%s:99","data_collections":[{"data_collection":"public.x","event_count":2},
						{"data_collection":"public.y","event_count":1},{"data_collection":"public.unread","event_count":1}]}`, word)
					ends.put(t, m)
				default:
					row := int32(word[0] - 'a')
					m.Partition, m.Value = row%2, fmt.Appendf(nil, `{"op":"u","after":{"n":%s},"transaction":{"id":"%[1]s:%d","total_order":%[2]d}}`, word[1:], row+1)
					[]*topic{x, y}[row/2].put(t, m)
				}
			}
			for option, want := range map[string]string{"missing": "does not exist", x.name: "several partitions", y.name: "does not describe a transaction"} {
				if name == "late-end" {
					wantPermanent(t, x.stream(t, wire.Stream{}, "changes", "debezium", "transaction_topic", option).Failure(), want)
				}
			}
		})
	}
}

// expire removes the messages of the first partition, as retention would.
func (o *topic) expire(t *testing.T) {
	var offsets kadm.Offsets
	offsets.AddOffset(o.name, 0, o.endOffset(t), -1)
	deleted, err := kadm.NewClient(o.client).DeleteRecords(t.Context(), offsets)
	if err = errors.Join(err, deleted.Error()); err != nil {
		t.Fatal(err)
	}
}

// Two topics share a feed in the engine, and keep their rows when the feed is divided and joined again.
func TestJoinOfTopics(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	installBesideKcat(t)
	dir, a, b, out := t.TempDir(), newTopic(t, server, "a", 3), newTopic(t, server, "b", 2), newTopic(t, server, "out", 1)
	want := map[string]string{}
	for run, options := range []string{")", ") @parallel(2)", ", transactions=split)", ")"} {
		for id := range 2 {
			a.produce(t, fmt.Sprintf(`%d|{"id":%[1]d,"x":%d}`, id, run))
			b.produce(t, fmt.Sprintf(`%d|{"id":%[1]d,"y":%d}`, id, run))
			want[fmt.Sprintf(`{"id":%d}`, id)] = fmt.Sprintf(`{"id":%d,"x":%d,"y":%[2]d}`, id, run)
		}
		r := connectortest.Start(t, dir, fmt.Sprintf(`@checkpoint(every=50ms)
Scenario: Join

@source("kafka://%s/a", name=a, follow=true, changes=upsert%s

@source("kafka://%[1]s/b", name=b, follow=true, changes=upsert%[2]s

@step("join", name=joined, from=a, with=b, on=id)

@sink("kafka://%[1]s/out", mode=upsert, key=id)
`, server.Address, options), local.StreamOptions{State: filepath.Join(dir, "state")})
		r.Until("the join is right", func() bool { return maps.Equal(out.lastValues(t), want) })
		r.Stop()
	}
}

func TestStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stall
		for i, cause := range []string{"", "", "a", "b", "b"} {
			if err := s.waitFor(cause); (err != nil) != (i == 4) {
				t.Errorf("wait %d: %v", i, err)
			}
			time.Sleep(stallTimeout + time.Second)
		}
	})
}
