package connectortest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/servers"
)

// Secret returns a JSON secret that holds credentials and certificates. files alternates between a member name and
// the path of the file that contains the member's value.
func Secret(t *testing.T, credentials string, files ...string) string {
	t.Helper()
	members := map[string]string{}
	if credentials != "" {
		members["credentials"] = credentials
	}
	for i := 0; i < len(files); i += 2 {
		text, err := os.ReadFile(files[i+1])
		if err != nil {
			t.Fatal(err)
		}
		members[files[i]] = string(text)
	}
	secret, err := json.Marshal(members)
	if err != nil {
		t.Fatal(err)
	}
	return string(secret)
}

// MutualTLS checks that a connector running in a slice can list a source only if its secret contains the server's CA
// and a client certificate. The server's own certificate serves as both.
func MutualTLS(t *testing.T, e connector.Endpoint, certificate, key string) {
	t.Helper()
	credentials := e.Auth
	list := func(files ...string) *wire.Failure {
		t.Helper()
		e.Auth = Secret(t, credentials, files...)
		return listInSlice(t, e, "")
	}
	if f := list("ca", certificate, "certificate", certificate, "key", key); f != nil {
		t.Errorf("listing with the CA and a client certificate failed: %+v", f)
	}
	if f := list("ca", certificate); f == nil {
		t.Error("the server did not require a client certificate")
	}
	wrongCA, _ := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	if f := list("ca", wrongCA, "certificate", certificate, "key", key); f == nil || !f.Permanent || !strings.Contains(f.Hint, `"ca"`) {
		t.Errorf("listing with the wrong CA = %+v, want a permanent failure with a hint about the CA", f)
	}
}

// RemoteHost is a name that is not loopback. Only RefusesUnprotected can reach it.
const RemoteHost = "server.invalid"

// RefusesUnprotected checks that a connector does not log in to RemoteHost without verified TLS, and that its hint names optOut,
// an option with which it does. server is the loopback address of a server that has no TLS, or an untrusted certificate.
//
// With the option, the listing must succeed, or else fail with an error that contains afterLogin.
func RefusesUnprotected(t *testing.T, c connector.Connector, e connector.Endpoint, server, optOut, afterLogin string) {
	t.Helper()
	list := func() *wire.Failure {
		t.Helper()
		facts, err := c.Plan(e)
		if err != nil {
			t.Fatal(err)
		}
		planned := e
		planned.Options = facts.Options
		return listInSlice(t, planned, server)
	}
	if f := list(); f == nil || !f.Permanent || !strings.Contains(f.Hint, "set "+optOut+" ") {
		t.Errorf("by default, the listing gives %+v; want a permanent failure whose hint names %s", f, optOut)
	}
	name, value, _ := strings.Cut(optOut, "=")
	options := map[string]string{name: value}
	maps.Copy(options, e.Options)
	e.Options = options
	if f := list(); (f == nil) != (afterLogin == "") || !strings.Contains(fmt.Sprint(f), afterLogin) {
		t.Errorf("with %s, the listing gives %+v; want %q", optOut, f, afterLogin)
	}
}

// listInSlice lists a source in a connector process. The test acts as the node and opens the connections for it.
// Unless server is empty, all of them lead to that address.
func listInSlice(t *testing.T, e connector.Endpoint, server string) *wire.Failure {
	t.Helper()
	nodeEnd, connectorEnd := socketPair(t)
	var node sync.WaitGroup
	node.Go(func() {
		for {
			request, replyConn, err := connector.Asked(nodeEnd, make([]byte, 4<<10))
			if err != nil {
				return // the connector has exited
			}
			node.Go(func() {
				if err := proxyConnection(request, replyConn, server); err != nil {
					t.Logf("proxied connection failed: %v", err) // expected after a rejected handshake
				}
			})
		}
	})
	failure, err := callConnector(t, e, request{
		Request: wire.Request{Op: wire.OpSplits}, files: []*os.File{connectorEnd}, env: []string{fmt.Sprintf("%s=%d", connector.EgressEnv, firstFD)},
	})
	err = errors.Join(err, connectorEnd.Close())
	node.Wait()
	if err = errors.Join(err, nodeEnd.Close()); err != nil {
		t.Fatal(err)
	}
	return failure
}

// proxyConnection opens the requested connection and copies bytes in both directions until one side closes.
func proxyConnection(request []byte, client *net.UnixConn, address string) error {
	defer client.Close()
	var wanted connector.Wanted
	if err := json.Unmarshal(request, &wanted); err != nil {
		return err
	}
	server, err := net.Dial("tcp", cmp.Or(address, wanted.Address))
	if err != nil {
		return err
	}
	if err := (connector.Given{}).Answer(client); err != nil {
		return errors.Join(err, server.Close())
	}
	sent := make(chan error)
	go func() {
		_, err := io.Copy(server, client)
		sent <- errors.Join(err, server.Close())
	}()
	if _, err = io.Copy(client, server); errors.Is(err, net.ErrClosed) {
		err = nil // the connector closed its side
	}
	return errors.Join(err, client.CloseWrite(), <-sent)
}
