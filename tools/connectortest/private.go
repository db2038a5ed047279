package connectortest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/servers"
)

// Secret returns one with credentials and certificates. files are pairs of a member's name and the file with its value.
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

// Private fails unless a connector in a slice lists a source just if its secret has the server's authority and a client
// certificate. The server's own certificate is both.
func Private(t *testing.T, e connector.Endpoint, certificate, key string) {
	t.Helper()
	credentials := e.Auth
	list := func(files ...string) *wire.Failure {
		t.Helper()
		e.Auth = Secret(t, credentials, files...)
		return listInSlice(t, e)
	}
	if f := list("ca", certificate, "certificate", certificate, "key", key); f != nil {
		t.Errorf("with all certificates: %+v", f)
	}
	if f := list("ca", certificate); f == nil {
		t.Error("the server wants no client certificate")
	}
	other, _ := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	if f := list("ca", other, "certificate", certificate, "key", key); f == nil || !f.Permanent || !strings.Contains(f.Hint, `"ca"`) {
		t.Errorf("with another authority: %+v", f)
	}
}

// listInSlice has a process list a source, whose connections the test makes as a node does.
func listInSlice(t *testing.T, e connector.Endpoint) *wire.Failure {
	t.Helper()
	ours, its := socketPair(t)
	var node sync.WaitGroup
	node.Go(func() {
		for {
			request, own, err := connector.Asked(ours, make([]byte, 4<<10))
			if err != nil {
				return // the connector has ended
			}
			node.Go(func() {
				if err := carry(request, own); err != nil {
					t.Logf("a connection of the connector: %v", err) // a refused handshake breaks it
				}
			})
		}
	})
	failure, err := ask(t, e, request{
		Request: wire.Request{Op: wire.OpSplits}, files: []*os.File{its}, env: []string{fmt.Sprintf("%s=%d", connector.EgressEnv, firstFD)},
	})
	err = errors.Join(err, its.Close())
	node.Wait()
	if err = errors.Join(err, ours.Close()); err != nil {
		t.Fatal(err)
	}
	return failure
}

// carry makes a connection that was asked for, and copies its bytes until a side ends.
func carry(request []byte, own *net.UnixConn) error {
	defer own.Close()
	var wanted connector.Wanted
	if err := json.Unmarshal(request, &wanted); err != nil {
		return err
	}
	server, err := net.Dial("tcp", wanted.Address)
	if err != nil {
		return err
	}
	if err := (connector.Given{}).Answer(own); err != nil {
		return errors.Join(err, server.Close())
	}
	sent := make(chan error)
	go func() {
		_, err := io.Copy(server, own)
		sent <- errors.Join(err, server.Close())
	}()
	if _, err = io.Copy(own, server); errors.Is(err, net.ErrClosed) {
		err = nil // the connector has ended its side
	}
	return errors.Join(err, own.CloseWrite(), <-sent)
}
