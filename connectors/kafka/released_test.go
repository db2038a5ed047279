package kafka

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestReleasedPosition(t *testing.T) { connectortest.Sales(releasedTopic("")).Test(t) }

func TestReleasedQuery(t *testing.T) { connectortest.SalesInSQL(releasedTopic("")).Test(t) }

func TestReleasedTotals(t *testing.T) {
	connectortest.Totals(releasedTopic(", changes=upsert")).Test(t)
}

func releasedTopic(options string) (begin connectortest.SalesSource, save func(*testing.T, string)) {
	var server *servers.Kafka
	begin = func(t *testing.T, releaseDir string, capturing bool) (string, func(int)) {
		server = servers.StartKafka(t, servers.KafkaOptions{})
		o := newTopic(t, server, "sales", 2)
		put := func(n int) {
			id := max(n, -n)
			r := record(int32(id%2), connectortest.Sale(id))
			r.Key = fmt.Append(nil, id)
			if n < 0 {
				r.Value = nil
			}
			o.put(t, r)
		}
		for n := 1; n <= 3 && capturing; n++ {
			put(n)
		}
		if !capturing {
			server.Stop(t)
			connectortest.CopyDir(t, filepath.Join(releaseDir, "server"), server.Data)
			server.Restart(t)
			o.client = clientOf(t, server, o.name)
		}
		connectortest.InstallConnector(t, "kafka")
		t.Setenv(serversEnv, server.Address)
		return `@source("kafka:///sales", follow=true, name=sales` + options + ")", put
	}
	return begin, func(t *testing.T, releaseDir string) {
		server.Stop(t)
		connectortest.CopyDir(t, server.Data, filepath.Join(releaseDir, "server"))
	}
}
