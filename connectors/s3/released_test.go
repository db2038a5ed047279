package s3

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// Objects with the same names and contents have the same ETags, so no server state from the earlier release is
// needed.
func TestReleasedPosition(t *testing.T) {
	connectortest.Sales(func(t *testing.T, _ string, _ bool) (string, func(int)) {
		isolateEnv(t)
		b := newBucket(t, servers.StartS3(t), "shop")
		put := func(n int) {
			b.put(t, map[string]string{fmt.Sprintf("sales/%d.jsonl", n): connectortest.Sale(n) + "\n"})
		}
		for n := 1; n <= 3; n++ {
			put(n)
		}
		connectortest.InstallConnector(t, "s3")
		t.Setenv("AWS_ENDPOINT_URL", b.server.Endpoint)
		t.Setenv("AWS_ACCESS_KEY_ID", b.server.Key)
		t.Setenv("AWS_SECRET_ACCESS_KEY", b.server.Secret)
		return `@source("s3://shop/sales/*.jsonl", follow=true, name=sales)`, put
	}, nil).Test(t)
}
