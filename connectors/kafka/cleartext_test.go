package kafka

import (
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestPasswordNeedsTLS(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{User: "SCRAM-SHA-512:me:planted"})
	e := connector.Endpoint{URI: "kafka://" + connectortest.RemoteHost + "/missing", Auth: "me:planted"}
	connectortest.RefusesUnprotected(t, new(kafkaConnector), e, server.Address, "tls=false", "UNKNOWN_TOPIC")
}

func TestRegistryPasswordNeedsTLS(t *testing.T) {
	options := map[string]string{"registry": "https://a.invalid,http://b.invalid"}
	open := func(secret string) error {
		p, err := parseEndpoint(connector.Endpoint{URI: "kafka://localhost/orders", Options: options})
		if err == nil {
			_, err = p.openRegistry(secret) // It does not connect yet.
		}
		return err
	}
	const secret = `{"registry": "me:planted"}`
	wantPermanent(t, open(secret), "would be sent to b.invalid without TLS")
	if err := open(""); err != nil {
		t.Errorf("without a password: %v", err)
	}
	options["allow_http"] = "true"
	if err := open(secret); err != nil {
		t.Errorf("with allow_http=true: %v", err)
	}
}
