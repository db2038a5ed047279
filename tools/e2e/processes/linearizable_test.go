//go:build cluster

package processes

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// herdCall is a REST call that treats a herd's CPU quota as a register. The value 0 means that the herd does not exist.
type herdCall struct {
	method, herd string
	id           int64 // unique; also the value that PUT writes
}

// herdResult is a call's definite result.
type herdResult struct {
	found bool
	value int64
}

func herdModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			byHerd := map[string][]porcupine.Operation{}
			for _, op := range history {
				herd := op.Input.(herdCall).herd
				byHerd[herd] = append(byHerd[herd], op)
			}
			return slices.Collect(maps.Values(byHerd))
		},
		Init: func() any { return int64(0) },
		Step: func(state, input, output any) (bool, any) {
			value, call, result := state.(int64), input.(herdCall), output.(herdResult)
			switch call.method {
			case http.MethodPut:
				return result.value == call.id, call.id
			case http.MethodDelete:
				return result.found == (value != 0), int64(0)
			}
			return result.value == value, value
		},
	}
}

// historyClient records calls. It uses only net/http, and none of our client's redirects or retries.
type historyClient struct {
	http  *http.Client
	nodes []*namespaces.Node
	clock atomic.Int64 // orders invocations and responses

	writes, retries atomic.Int64
	mu              sync.Mutex
	history         []porcupine.Operation
}

// try sends a call once. An error means that the outcome is unknown.
func (h *historyClient) try(ctx context.Context, n *namespaces.Node, call herdCall) (herdResult, error) {
	var body io.Reader
	if call.method == http.MethodPut {
		body = strings.NewReader(fmt.Sprintf(`{"quota": {"milli_cpu": %d}}`, call.id))
	}
	req, err := http.NewRequestWithContext(ctx, call.method, fmt.Sprintf("https://%s:%d/v1/herds/%s", n.Address, nodecfg.PortAPI, call.herd), body)
	if err != nil {
		return herdResult{}, err
	}
	if call.method != http.MethodGet {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", fmt.Sprint("history-", call.id))
	}
	resp, err := h.http.Do(req)
	if err != nil {
		return herdResult{}, err
	}
	defer resp.Body.Close()
	var herd struct {
		Message string
		Quota   struct {
			MilliCPU int64 `json:"milli_cpu,string"`
		}
	}
	err = json.NewDecoder(resp.Body).Decode(&herd)
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound {
		err = fmt.Errorf("%s: %s", resp.Status, herd.Message)
	}
	return herdResult{resp.StatusCode == http.StatusOK, herd.Quota.MilliCPU}, err
}

// call makes and records a random call. A failed read has no effect, so it is dropped. A write is repeated at random
// nodes, with the same idempotency key, until its outcome is known. It must take effect exactly once.
func (h *historyClient) call(ctx context.Context, n *namespaces.Node, methods ...string) error {
	call := herdCall{methods[rand.N(len(methods))], fmt.Sprint("register", rand.N(3)), h.clock.Add(1)}
	return wait.Until(ctx, fmt.Sprint(call), func() error {
		result, err := h.try(ctx, n, call)
		switch {
		case err != nil && call.method == http.MethodGet:
			return nil
		case err != nil:
			h.retries.Add(1)
			n = h.nodes[rand.N(len(h.nodes))]
			return err
		case call.method != http.MethodGet:
			h.writes.Add(1)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.history = append(h.history, porcupine.Operation{Input: call, Call: call.id, Output: result, Return: h.clock.Add(1), Metadata: n.Name})
		return nil
	})
}

// The REST API is linearizable while control nodes are partitioned, paused and killed. Each node has a client that
// only reads, so a deposed leader is still asked while the others accept writes.
//
//test:covers controlplane/barn controlplane/apiserver controlplane/replica controlplane/services/herds
func TestAPIIsLinearizable(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	c := threeNodes(ctx, t, 0)
	cfg, err := c.CLI.APIConfig()
	noError(t, err)
	cfg.TLS.NextProtos = []string{"http/1.1"}
	h := &historyClient{nodes: c.Nodes, http: &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{TLSClientConfig: cfg.TLS, MaxIdleConnsPerHost: 8}}}
	var done atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for _, n := range c.Nodes {
		for _, methods := range [][]string{{"GET"}, {"PUT", "GET"}, {"PUT", "PUT", "DELETE"}} {
			clients.Go(func() {
				for pace := time.Tick(40 * time.Millisecond); !done.Load() && ctx.Err() == nil; <-pace {
					if err := h.call(ctx, n, methods...); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	awaitWrites := func(when string) {
		target := h.writes.Load() + 50
		wait.For(ctx, t, "writes "+when, func() error {
			if missing := target - h.writes.Load(); missing > 0 {
				return fmt.Errorf("%d are missing", missing)
			}
			return nil
		})
	}
	// partition separates a node from other nodes, but not from the clients.
	partition := func(n *namespaces.Node, from ...*namespaces.Node) {
		for _, verb := range []string{"add", "delete"} {
			for _, other := range from {
				noError(t, n.Shell(ctx, 0, 0, "/", fmt.Sprintf("ip route %s blackhole %s", verb, other.Address)).Run())
			}
			awaitWrites("after ip route " + verb)
		}
	}
	faults := []func(leader *namespaces.Node, followers []*namespaces.Node){
		func(leader *namespaces.Node, followers []*namespaces.Node) { partition(leader, followers...) },
		func(leader *namespaces.Node, followers []*namespaces.Node) { partition(leader, followers[0]) },
		func(leader *namespaces.Node, followers []*namespaces.Node) {
			partition(followers[0], leader, followers[1])
		},
		func(leader *namespaces.Node, _ []*namespaces.Node) {
			noError(t, leader.Signal(namespaces.Server, syscall.SIGSTOP))
			awaitWrites("while the leader is paused")
			noError(t, leader.Signal(namespaces.Server, syscall.SIGCONT))
		},
		func(leader *namespaces.Node, _ []*namespaces.Node) {
			noError(t, leader.PowerOff())
			awaitWrites("after the leader was killed")
			noError(t, leader.Boot(ctx))
		},
		func(leader *namespaces.Node, followers []*namespaces.Node) {
			noError(t, leader.PowerOff(), followers[0].PowerOff(), followers[1].PowerOff())
			noError(t, followers[0].Boot(ctx), followers[1].Boot(ctx))
			awaitWrites("after all nodes were killed")
			noError(t, leader.Boot(ctx))
		},
	}
	for i, fault := range slices.Repeat(faults, 2) {
		noError(t, c.Ready(ctx))
		awaitWrites("between faults")
		leader, err := c.Leader(ctx)
		noError(t, err)
		t.Logf("fault %d at %s, call %d, with leader %s", i%len(faults), time.Now().Format(time.TimeOnly), h.clock.Load(), leader.Name)
		fault(leader, slices.DeleteFunc(slices.Clone(c.Nodes), func(n *namespaces.Node) bool { return n == leader }))
	}
	done.Store(true)
	clients.Wait()
	t.Logf("%d calls, %d of them writes, with %d retries", len(h.history), h.writes.Load(), h.retries.Load())
	if !porcupine.CheckOperations(herdModel(), h.history) {
		t.Fatalf("the history is not linearizable: %v", h.history)
	}

	// The check must be able to fail: repeat the first successful read at the end.
	stale := h.history[slices.IndexFunc(h.history, func(op porcupine.Operation) bool {
		return op.Input.(herdCall).method == http.MethodGet && op.Output.(herdResult).found
	})]
	stale.Call, stale.Return = h.clock.Add(1), h.clock.Add(1)
	if porcupine.CheckOperations(herdModel(), append(h.history, stale)) {
		t.Error("the checker accepted a stale read")
	}
}
