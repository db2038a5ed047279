package kafka

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/tools/servers"
)

// readFrame returns a request or a response with its size prefix.
func readFrame(r io.Reader) ([]byte, error) {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	_, err := io.ReadFull(r, frame[4:])
	return frame, err
}

// throttleFetches forwards requests until a connection closes. It answers the first fetches itself, as Apache Kafka
// answers a client that has exceeded its quota.
func throttleFetches(client, broker net.Conn, fetches int) error {
	for {
		request, err := readFrame(client)
		if err != nil {
			return err
		}
		var response []byte
		if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.Fetch && fetches > 0 {
			fetches--
			throttled := kmsg.FetchResponse{Version: int16(binary.BigEndian.Uint16(request[6:])), ThrottleMillis: 1}
			body := append([]byte{}, request[8:12]...) // the correlation ID
			if throttled.IsFlexible() {
				body = append(body, 0) // no tags
			}
			body = throttled.AppendTo(body)
			response = append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
		} else if _, err = broker.Write(request); err == nil {
			response, err = readFrame(broker)
		}
		if err != nil {
			return err
		}
		if _, err := client.Write(response); err != nil {
			return err
		}
	}
}

func TestThrottledFetch(t *testing.T) {
	o := newTopic(t, servers.StartKafka(t, servers.KafkaOptions{}), "throttled", 1)
	o.put(t, &kgo.Record{Value: []byte("a")})
	var proxies sync.WaitGroup
	defer proxies.Wait()
	client, err := kgo.NewClient(kgo.SeedBrokers(o.server.Address), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		broker, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		proxies.Go(func() {
			defer broker.Close()
			defer far.Close()
			t.Log("the connection has ended:", throttleFetches(far, broker, 3))
		})
		return near, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	details, err := describeTopic(t.Context(), kadm.NewClient(client), o.name)
	if err != nil {
		t.Fatal(err)
	}
	var got string
	err = (&session{Client: client}).peek(t.Context(), &details, map[int32]int64{0: 0}, func(m *kgo.Record) error {
		got += string(m.Value)
		return nil
	})
	if err != nil || got != "a" {
		t.Errorf("peek = %q, %v; want the message", got, err)
	}
}
