package telemetry

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// Every line arrives, even though the receiver is down at the start and again midway, when the agent also restarts.
func TestLogsArriveAtAReceiver(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := servers.StartCollector(t)
	node := testLogs(t)
	const lines = 20_000
	log := func(slice string) {
		t.Helper()
		id := "r/" + slice + "@1"
		if err := os.MkdirAll(node.logDir(id), 0o700); err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		for i := range lines {
			fmt.Fprintf(&text, `{"line":%d,"text":"%s"}`+"\n", i, strings.Repeat("x", 50))
		}
		text.WriteString("the end has no line end")
		if err := os.WriteFile(filepath.Join(node.logDir(id), "stdout.0"), []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := node.saveForwardState(id, &forwardState{Herd: "h", Step: "one,two"}); err != nil {
			t.Fatal(err)
		}
	}
	awaitLines := func(slice string, want int) {
		t.Helper()
		seen := map[string]bool{}
		for deadline := time.Now().Add(time.Minute); len(seen) < want; time.Sleep(50 * time.Millisecond) {
			for _, r := range c.Records(t) {
				if r["slice"] != slice {
					continue
				}
				if r["herd"] != "h" || r["run"] != "r" || r["step"] != "one,two" || r["node"] != "n1" || r["stream"] != "stdout" {
					t.Fatalf("record = %v, want the slice's labels", r)
				}
				if n, ok := r["line"].(json.Number); ok {
					seen[n.String()] = true
				} else {
					seen[fmt.Sprint(r["message"])] = true
				}
			}
			if time.Now().After(deadline) {
				t.Fatalf("%d of %d lines of %s arrived", len(seen), want, slice)
			}
		}
		if !seen["the end has no line end"] {
			t.Errorf("the last line of %s is missing", slice)
		}
	}
	run := func() (stop func()) {
		node.forwarder = forwarder{logs: map[string]*forwardState{}, receiver: Receiver{Address: "fluent://" + c.Fluent}}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { node.forwardLogs(ctx, node.dialReceiver) })
		return func() { cancel(); wg.Wait() }
	}
	c.Stop(t)
	log("first")
	stop := run()
	c.Start(t)
	for deadline := time.Now().Add(time.Minute); len(c.Records(t)) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("no line arrived")
		}
	}
	stop()
	c.Stop(t)
	stop = run()
	defer func() { stop() }()
	c.Start(t)
	awaitLines("first", lines+1)
	stop()
	log("second")
	stop = run()
	awaitLines("second", lines+1)
	if _, err := os.Stat(filepath.Join(node.logDir("r/first@1"), forwardStateFile)); !os.IsNotExist(err) {
		t.Errorf("the first log is still marked for forwarding: %v", err)
	}
}

// A send fails if the receiver never acknowledges the batch, or acknowledges a different batch.
func TestReceiverThatDoesNotAcknowledge(t *testing.T) {
	for name, answer := range map[string][]byte{"silent": nil, "of another batch": []byte("\x81\xa3ack\xa5other")} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				c, err := l.Accept()
				if err != nil {
					return // the test has ended
				}
				defer c.Close()
				_, _ = c.Write(answer)
				_, _ = io.Copy(io.Discard, c) // until the sender closes the connection
			}()
			r := &fluentClient{receiver: Receiver{Address: "fluent://" + l.Addr().String()}, timeout: 200 * time.Millisecond, dial: (&net.Dialer{}).DialContext}
			if _, err := r.send(t.Context(), "runink.h", time.Now(), newLineEncoder(nil), []byte("a\n")); !errors.Is(err, errs.Unavailable) {
				t.Errorf("got %v, want Unavailable", err)
			}
			if r.conn != nil {
				t.Error("the connection was kept for reuse")
			}
		})
	}
}

func TestReceiverWithTLS(t *testing.T) {
	certificate, key := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	other, _ := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	pair, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		caFile, host string
		want         []string
	}{
		"its CA":       {certificate, "127.0.0.1", []string{"a"}},
		"another CA":   {other, "127.0.0.1", nil},
		"another name": {certificate, "logs.invalid", nil},
	} {
		t.Run(name, func(t *testing.T) {
			ca, err := os.ReadFile(c.caFile)
			if err != nil {
				t.Fatal(err)
			}
			l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			var receiver memoryReceiver
			var wg sync.WaitGroup
			wg.Go(func() {
				if conn, err := l.Accept(); err == nil {
					receiver.serve(conn)
				}
			})
			dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
			r := &fluentClient{receiver: Receiver{"fluent+tls://" + c.host + ":24224", string(ca)}, timeout: time.Hour, dial: dial}
			_, err = r.send(t.Context(), "runink.h", time.Now(), newLineEncoder(nil), []byte("a\n"))
			if _, isRefused := errors.AsType[*tls.CertificateVerificationError](err); isRefused != (c.want == nil) {
				t.Errorf("send: %v", err)
			}
			if err := r.close(); err != nil {
				t.Error(err)
			}
			if wg.Wait(); !slices.Equal(receiver.lines, c.want) {
				t.Errorf("the receiver has %q, want %q", receiver.lines, c.want)
			}
		})
	}
}
