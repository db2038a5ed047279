package paths

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/tools/servers"
)

// kafka holds Avro messages with a schema registry. Without a registry, the connector only carries JSON.
var kafka = &store{
	name: "kafka", tier: long, substitutes: avro.substitutes, fits: avro.fits, expresses: avro.expresses,
	write: func(e *env, t table) (string, error) { return e.kafka().write(e, t) },
	sink: func(e *env, _ *dataType) (string, error) {
		arguments, err := e.kafka().createTopic(e.t.Context())
		return "@sink(" + arguments + ")", err
	},
	read: func(e *env, _ *dataType) (table, error) { return e.kafka().read(e) },
}

// avroMessages is the content of messagesFile, which the peer writes and reads.
type avroMessages struct {
	Schema   string
	Messages [][]byte
}

const messagesFile = "topic.messages"

type kafkaServer struct {
	address, registryURL string
	client               *kgo.Client
	registry             *sr.Client
	header               sr.ConfluentHeader
	topics               int
}

func (e *env) startKafka() *kafkaServer {
	e.build("runink-connect-kafka")
	k := &kafkaServer{address: servers.StartKafka(e.t, servers.KafkaOptions{}).Address, registryURL: servers.StartRegistry(e.t, "").URL}
	var err error
	k.client, err = kgo.NewClient(kgo.SeedBrokers(k.address))
	e.must(err)
	e.t.Cleanup(k.client.Close)
	k.registry, err = sr.NewClient(sr.URLs(k.registryURL))
	e.must(err)
	return k
}

func (k *kafkaServer) newestTopic() string { return fmt.Sprint("topic", k.topics) }

// createTopic returns the arguments of @source or @sink.
func (k *kafkaServer) createTopic(ctx context.Context) (string, error) {
	k.topics++
	_, err := kadm.NewClient(k.client).CreateTopic(ctx, 1, 1, nil, k.newestTopic())
	return fmt.Sprintf(`"kafka://%s/%s", registry=%q`, k.address, k.newestTopic(), k.registryURL), err
}

func (k *kafkaServer) write(e *env, t table) (string, error) {
	if err := fastavro.write(e, messagesFile, t); err != nil {
		return "", err
	}
	text, err := os.ReadFile(e.path(messagesFile))
	if err != nil {
		return "", err
	}
	var encoded avroMessages
	if err := json.Unmarshal(text, &encoded); err != nil {
		return "", err
	}
	ctx := e.t.Context()
	arguments, err := k.createTopic(ctx)
	if err != nil {
		return "", err
	}
	id, err := k.registry.RegisterSchema(ctx, k.newestTopic()+"-value", sr.Schema{Schema: encoded.Schema}, -1, -1)
	if err != nil {
		return "", err
	}
	var records []*kgo.Record
	for _, message := range encoded.Messages {
		header, err := k.header.AppendEncode(nil, id, nil)
		if err != nil {
			return "", err
		}
		records = append(records, &kgo.Record{Topic: k.newestTopic(), Value: append(header, message...)})
	}
	return arguments, k.client.ProduceSync(ctx, records...).FirstErr()
}

func (k *kafkaServer) read(e *env) (table, error) {
	ctx, cancel := context.WithTimeout(e.t.Context(), runTimeout)
	defer cancel()
	schema, err := k.registry.SchemaByVersion(ctx, k.newestTopic()+"-value", -1)
	if err != nil {
		return table{}, err
	}
	messages, err := k.consume(ctx)
	if err != nil {
		return table{}, err
	}
	text, err := json.Marshal(avroMessages{schema.Schema.Schema, messages})
	if err != nil {
		return table{}, err
	}
	if err := e.writeFile(messagesFile, string(text)); err != nil {
		return table{}, err
	}
	return fastavro.read(e, messagesFile)
}

// consume returns the messages of the newest topic without their headers. It appends a tombstone to find their end.
func (k *kafkaServer) consume(ctx context.Context) ([][]byte, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(k.address), kgo.ConsumeTopics(k.newestTopic()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: k.newestTopic()}).FirstErr(); err != nil {
		return nil, err
	}
	messages := [][]byte{}
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for record := range fetches.RecordsAll() {
			if record.Value == nil {
				return messages, nil
			}
			_, message, err := k.header.DecodeID(record.Value)
			if err != nil {
				return nil, err
			}
			messages = append(messages, message)
		}
	}
}
