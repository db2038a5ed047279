//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// Rows that are pushed to any control node reach the pipeline exactly once, although every request is repeated after
// each fault.
//
//test:covers connectors/push controlplane/services/push agent/pipeline internal/pushrelay
func TestPushedRows(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	u := &warehouseUser{t: t, dir: t.TempDir(), c: threeNodes(ctx, t, 0)}
	u.mustRun("herd", "put", "sales")
	id := strings.TrimSpace(u.mustRun("run", "--herd", "sales", u.write("shop.dsl", `@checkpoint(every=1h)
Scenario: Shop

@source("push://orders", follow=true, columns=["id=int64"], on_error=fail)

@sink("file://out.csv", name="out")
`)))
	var clients []*reader
	for _, n := range u.c.Nodes {
		clients = append(clients, u.newReader("runner", n))
	}
	want := "id\n"
	for last, fault := range []func() error{
		func() error { return nil },
		func() error {
			_, err := u.c.Run(ctx, "cluster", "transfer-leadership")
			return err
		},
		func() error { return u.nodeOf(id).KillSlices() },
		func() error {
			n := u.nodeOf(id)
			return errors.Join(n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent))
		},
	} {
		if err := fault(); err != nil {
			t.Fatal(err)
		}
		for row := range last + 1 {
			wait.For(ctx, t, "a row is confirmed", func() error { return clients[row%len(clients)].push(ctx, row) })
		}
		want += fmt.Sprintln(last)
	}
	u.mustRun("stop", id)
	if got := u.mustRun("artifact", "get", id+"/out"); got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}

func (r *reader) push(ctx context.Context, row int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.address+"/v1/herds/sales/streams/shop/push/orders", strings.NewReader(fmt.Sprintf(`{"id":%d}`, row)))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+r.key)
	req.Header.Set("Idempotency-Key", fmt.Sprint("request-", row))
	resp, err := r.browser.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
