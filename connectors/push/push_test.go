package push

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

func TestMain(m *testing.M) { connectortest.Main(m, pushConnector{}) }

// client sends requests to a source on a loopback port.
type client struct {
	*testing.T
	scheme, address string
	transport       *http.Transport
}

func newClient(t *testing.T) *client {
	address, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	return &client{t, "http", address, &http.Transport{DisableKeepAlives: true}}
}

// post returns the status and the body of the response, or the error's text.
func (c *client) post(token, key, body string) string {
	req, err := http.NewRequestWithContext(c.Context(), http.MethodPost, c.scheme+"://"+c.address+"/orders", io.MultiReader(strings.NewReader(body)))
	if err != nil {
		return err.Error()
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Idempotency-Key", key)
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

func (c *client) postLater(key, body string) chan string {
	response := make(chan string, 1)
	go func() { response <- c.post("token", key, body) }()
	return response
}

func (c *client) want(got, prefix string) {
	c.Helper()
	if !strings.HasPrefix(got, prefix) {
		c.Errorf("got %q, want %q", got, prefix)
	}
}

// start starts a source, and commits its first position.
func (c *client) start(auth string, from map[string]string) *connectortest.Stream {
	options := map[string]string{"listen": c.address, "max_body": "1Ki", "max_requests": "1", "max_keys": "2"}
	s := connectortest.Follow(c.T, pushConnector{}, connector.Endpoint{URI: "push://orders", Auth: auth, Options: options}, wire.Stream{From: from})
	s.ToEnd()
	s.Commit()
	wait.For(c.Context(), c.T, "the source listens", func() error {
		conn, err := net.Dial("tcp", c.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return s
}

// exchange sends a request while it reads and commits the stream, and returns the response and the rows.
func (c *client) exchange(s *connectortest.Stream, key, body string) string {
	rows := ""
	response := c.postLater(key, body)
	for len(response) == 0 {
		_, data := s.Next()
		rows += data
		s.Commit()
	}
	return <-response + rows + "."
}

func TestAcknowledgement(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const row, accepted, duplicate = `{"id":1}` + "\n", `200 {"rows":1,"duplicate":false}` + "\n", `200 {"rows":1,"duplicate":true}` + "\n"
	c := newClient(t)
	s := c.start("token", nil)
	c.want(c.post("wrong", "", row), "401")
	c.want(c.post("token", "short", row), "400")
	c.want(c.post("token", "", row+"{"), "400")
	c.want(c.post("token", "", strings.Repeat(row, 200)), "413")
	response := c.postLater("request-1", row)
	c.want(s.Rows(1), row)
	c.want(c.post("token", "", row), "429")
	s.Close() // without a commit
	c.want(<-response, "503")

	s = c.start("token", nil)
	response = c.postLater("request-1", row)
	s.Rows(1)
	s.Commit() // the final checkpoint
	s.Close()
	c.want(<-response, accepted)

	s = c.start("token", s.Positions)
	c.want(c.exchange(s, "request-1", row), duplicate+".")
	c.want(c.exchange(s, "request-1", `{"id":2}`), "409")
	for _, key := range []string{"request-2", "request-3", "request-1"} { // the first key is forgotten
		c.want(c.exchange(s, key, row), accepted+row)
	}
}

func TestClientCertificates(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newClient(t)
	certificate, key := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	auth := connectortest.Secret(t, "", "ca", certificate, "certificate", certificate, "key", key)
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		t.Fatal(err)
	}
	c.scheme, c.transport.TLSClientConfig = "https", secret.TLS
	c.want(c.exchange(c.start(auth, nil), "", "{}"), "200")
	secret.TLS.Certificates = nil
	if got := c.post("token", "", "{}"); strings.Contains(got, "{") {
		t.Errorf("a client without a certificate got the response %s", got)
	}
}

func TestRefusedSettings(t *testing.T) {
	for _, tt := range []struct{ option, value, auth, want string }{
		{"max_body", "4Mi", "", "out of range"},
		{"max_requests", "100", "", "more than 32 MiB"},
		{"columns", "a=int64,a=bool", "", "twice"},
		{"columns", "a=text", "", "not a name and a type"},
		{"port", "1", "", "no such option"},
		{"tls", "false", "token", "needs an address"},
		{"listen", "127.0.0.1:1", "", "needs a token"},
		{"listen", ":1", "token", "clear text"},
	} {
		secret, secretErr := trust.ParseSecret(tt.auth)
		p, err := parseEndpoint(connector.Endpoint{URI: "push://orders", Follow: true, Options: map[string]string{tt.option: tt.value}})
		if err = errors.Join(err, secretErr); err == nil {
			_, err = p.tlsConfig(secret)
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s=%s: got %v, want %q", tt.option, tt.value, err, tt.want)
		}
	}
}

func FuzzBody(f *testing.F) {
	for body, want := range map[string]int32{"{}\r\n{\n\"a\": 1}": 2, " [{}, {}]": 2, "[]": 0, "": 0, "[{}] {}": -1, "[1]": -1, "{}]": -1, "{}\n{": -1, "{\"\xff\":1}": -1} {
		if _, rows, err := toLines([]byte(body)); (err != nil) != (want < 0) || rows != max(want, 0) {
			f.Errorf("toLines(%q) = %d rows, %v; want %d", body, rows, err, want)
		}
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		text, rows, err := toLines(body)
		lines := slices.Collect(bytes.Lines(text))
		if len(lines) != int(rows) || slices.ContainsFunc(lines, func(line []byte) bool { return !json.Valid(line) }) {
			t.Errorf("toLines(%q) = %q, %d, %v", body, text, rows, err)
		}
	})
}

// Clients that retry get each row in exactly once, while connectors are killed and the run restarts. They do not wait
// for the checkpoint interval.
func TestPipeline(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const clients, rows = 8, 160
	c, dir := newClient(t), t.TempDir()
	connectortest.InstallConnector(t, "push")
	t.Setenv("RUNINK_SECRET_PUSH", "token")
	dsl := fmt.Sprintf(`@checkpoint(every=1h)
Scenario: Orders

@source("push://orders", follow=true, listen=%q, columns=["id=int64", "total=decimal(2)"], on_error=fail) @secret("push", as="auth")

@sink("file://out.csv")
`, c.address)
	t.Log(connectortest.Start(t, t.TempDir(), dsl, local.StreamOptions{}).AwaitFailure("keeps no checkpoints"))
	var senders sync.WaitGroup
	for first := range clients {
		senders.Go(func() {
			for id := first; id < rows; id += clients {
				if err := wait.Until(t.Context(), "a row is confirmed", func() error {
					if got := c.post("token", fmt.Sprint("request-", id), fmt.Sprintf(`{"id":%d}`, id)); !strings.HasPrefix(got, "200") {
						return errors.New(got)
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	t.Cleanup(senders.Wait)
	options := local.StreamOptions{State: filepath.Join(dir, "state")}
	run := connectortest.Start(t, dir, dsl, options)
	for n := int64(10); n < rows/2; n += 10 {
		run.Await("orders", n)
		connectortest.KillConnectors(t)
	}
	run.Stop()
	run = connectortest.Start(t, dir, dsl, options)
	senders.Wait()
	run.Stop()
	text, err := os.ReadFile(filepath.Join(dir, "out.csv"))
	if lines := slices.Sorted(strings.Lines(string(text))); err != nil || len(lines) != rows+1 || len(slices.Compact(lines)) != rows+1 {
		t.Errorf("want a header and %d different rows: %v\n%s", rows, err, text)
	}
}
