package push

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

// A request that the release has accepted is still recognized as a duplicate.
func TestReleasedKeys(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	var c *client
	var sender sync.WaitGroup
	defer sender.Wait()
	send := func(key string) (response string) {
		if err := wait.Until(c.Context(), "the source listens", func() error {
			if response = c.post("token", "request-"+key, `{"id":1}`); strings.Contains(response, "connection refused") {
				return errors.New(response)
			}
			return nil
		}); err != nil {
			c.Error(err)
		}
		return response
	}
	connectortest.Stored{
		Name: "keys",
		Begin: func(t *testing.T, _ string, capturing bool) string {
			c = newClient(t)
			connectortest.InstallConnector(t, "push")
			t.Setenv("RUNINK_SECRET_PUSH", "token")
			if capturing {
				sender.Go(func() { t.Log(send("old")) })
			}
			return fmt.Sprintf(`@source("push://orders", follow=true, listen=%q, columns=["id=int64"], on_error=fail) @secret("push", as="auth")

@sink("file://out.csv")`, c.address)
		},
		Captured: func(s *checkpoint.Stream) bool { return s.Counts["orders"].Out == 1 },
		Resume: func(t *testing.T, dir, dsl string) {
			r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
			c.want(send("old"), `200 {"rows":1,"duplicate":true}`)
			c.want(send("new"), `200 {"rows":1,"duplicate":false}`)
			r.Stop()
		},
	}.Test(t)
}
