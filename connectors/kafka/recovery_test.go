package kafka

import (
	"fmt"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

const copyTopic = `@checkpoint(every=50ms)
Scenario: Copy

@source("kafka://%s/in", follow=true, name=rows%s)

@sink("kafka://%[1]s/out", mode=upsert, key=id%[3]s)

@dlq("file://rejected.jsonl")`

func TestStreamSurvivesTransactionErrors(t *testing.T) {
	for failure, request := range map[*kerr.Error]kmsg.Key{
		kerr.ConcurrentTransactions: kmsg.AddOffsetsToTxn, kerr.InvalidProducerIDMapping: kmsg.AddOffsetsToTxn,
		kerr.UnknownTopicOrPartition: kmsg.TxnOffsetCommit, kerr.InvalidTxnState: kmsg.TxnOffsetCommit, kerr.UnknownProducerID: kmsg.TxnOffsetCommit,
	} {
		t.Run(failure.Message, func(t *testing.T) {
			server := servers.StartKafka(t, servers.KafkaOptions{FailRequest: request.Int16(), FailCode: failure.Code})
			installBesideKcat(t)
			in, out := newTopic(t, server, "in", 1), newTopic(t, server, "out", 1)
			in.produce(t, `1|{"id":1}`)
			run := connectortest.Start(t, t.TempDir(), fmt.Sprintf(copyTopic, server.Address, "", ""), local.StreamOptions{})
			run.Await("rows", 1)
			run.Stop()
			if got := out.kcat(t, "", "-C", "-e", "-X", "fetch.wait.max.ms=10"); got != `{"id":1}`+"\n" {
				t.Errorf("the topic has %q", got)
			}
		})
	}
}

func TestRereadReplacesKeys(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	installBesideKcat(t)
	in, out := newTopic(t, server, "in", 2), newTopic(t, server, "out", 1)
	reread := func(source, sink string, ids ...int) {
		want := map[string]string{}
		for _, id := range ids {
			row := fmt.Sprintf(`{"id":%d}`, id)
			want[row] = row
		}
		run := connectortest.Start(t, t.TempDir(), fmt.Sprintf(copyTopic, server.Address, source, sink), local.StreamOptions{Reread: true})
		run.Until(fmt.Sprint("the topic has ", ids), func() bool { return maps.Equal(out.lastValues(t), want) })
		run.Stop()
	}
	in.produce(t, `1|{"id":1}`, `2|{"id":2}`)
	out.produce(t, `{"id":3}|{"id":3}`)
	reread("", "", 1, 2, 3) // The events of the third key may have expired.
	in.produce(t, "1|")
	connectortest.Start(t, t.TempDir(), fmt.Sprintf(copyTopic, server.Address, ", changes=upsert", ", operation=op"), local.StreamOptions{Reread: true}).AwaitFailure("another writer")
	reread(", changes=upsert", ", operation=op, reread=replace", 2)
	in.produce(t, `5|{"id":5}`)
	reread(", changes=upsert", ", operation=op", 2, 5)
	out.produce(t, `{"id":4}|{"id":4}`)
	in.produce(t, "2|", "5|")
	reread(", changes=upsert", ", operation=op", 4)
}
