package nats

import (
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestPasswordNeedsTLS(t *testing.T) {
	server := servers.StartNATS(t, servers.NATSOptions{})
	e := connector.Endpoint{URI: "nats://" + connectortest.RemoteHost + "/orders", Auth: server.User + ":" + server.Password}
	connectortest.RefusesUnprotected(t, new(natsConnector), e, server.Address, "tls=false", "stream")
}
