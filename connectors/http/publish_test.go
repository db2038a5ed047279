package http

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

// inbox records the bodies of complete requests, by idempotency key.
type inbox struct {
	mu          sync.Mutex
	bodies      map[string][]string
	lastRequest *http.Request
}

// ServeHTTP implements http.Handler.
func (i *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, err := io.ReadAll(r.Body)
	if err != nil {
		return // the sender was killed
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.bodies == nil {
		i.bodies = map[string][]string{}
	}
	key := r.Header.Get("Idempotency-Key")
	i.bodies[key] = append(i.bodies[key], string(text))
	i.lastRequest = r
	w.WriteHeader(http.StatusCreated)
}

func TestPublish(t *testing.T) {
	box := &inbox{}
	requests := 0
	e := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch requests++; requests {
		case 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case 2:
			w.WriteHeader(http.StatusConflict)
		case 3:
			if _, err := io.CopyN(io.Discard, r.Body, 3); err != nil {
				t.Error(err)
			}
			panic(http.ErrAbortHandler)
		case 4:
			http.Redirect(w, r, "/other", http.StatusTemporaryRedirect)
		default:
			box.ServeHTTP(w, r)
		}
	})
	e.Sink, e.Auth, e.Options = true, "writer:planted", map[string]string{"method": "put", "headers": "X-Shop: 1"}
	e.URI = strings.Replace(e.URI, "/a", "/a.csv", 1)
	second := connectortest.Part(t, "a,b\n3,4\n", 1)
	second.Header = 4
	p := connector.Publication{ID: "run-1", Parts: []connector.Part{connectortest.Part(t, "a,b\n1,2\n", 1), second}}
	if err := (&httpConnector{initialBackoff: time.Millisecond}).Publish(t.Context(), e, p); err != nil {
		t.Fatal(err)
	}
	if got := box.bodies["run-1"]; len(got) != 1 || got[0] != "a,b\n1,2\n3,4\n" {
		t.Errorf("request bodies = %q, want one body with both parts and a single header", got)
	}
	user, password, _ := box.lastRequest.BasicAuth()
	if r := box.lastRequest; r.Method != http.MethodPut || r.Header.Get("X-Shop") != "1" || r.Header.Get("Content-Type") != "text/csv" || user+password != "writerplanted" {
		t.Errorf("request = %s %v, want PUT with X-Shop, Content-Type text/csv and the credentials", r.Method, r.Header)
	}
}

// Each column value gets its own URL. A slash inside the value stays escaped.
func TestPublishByColumn(t *testing.T) {
	box, mu, paths := &inbox{}, sync.Mutex{}, map[string]string{}
	e := serve(t, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		paths[r.Header.Get("Idempotency-Key")] = r.RequestURI
		mu.Unlock()
		box.ServeHTTP(w, r)
	})
	host, _, _ := strings.Cut(strings.TrimPrefix(e.URI, "http://"), "/")
	e.Sink, e.URI, e.Options = true, "http://"+host+"/by%20shop/{shop}.csv", map[string]string{"method": "PUT"}
	if facts, err := (&httpConnector{}).Plan(e); err != nil || !facts.Files {
		t.Fatalf("Plan() = %+v, %v; want Files", facts, err)
	}
	part := connectortest.Archive(t, [][2]string{{host + "/by%20shop/A%2FB #1%25.csv", "1\n"}, {host + "/by%20shop/Perú.csv", "2\n"}, {host + "/by%20shop/Perú.csv", "3\n"}}...)
	if err := (&httpConnector{initialBackoff: time.Millisecond}).Publish(t.Context(), e, connector.Publication{ID: "run-1", Parts: []connector.Part{part}}); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"/by%20shop/A%2FB%20%231%25.csv": "1\n", "/by%20shop/Per%C3%BA.csv": "2\n3\n"} {
		if got := box.bodies["run-1"+path]; len(got) != 1 || got[0] != want || paths["run-1"+path] != path {
			t.Errorf("bodies for %s = %q, want %q; requested paths: %q", path, got, want, paths)
		}
	}
}

func TestPublishRejected(t *testing.T) {
	for want, handler := range map[string]http.HandlerFunc{
		"413 Request Entity Too Large": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusRequestEntityTooLarge) },
		"redirected a POST request": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/login?planted", http.StatusFound)
		},
	} {
		e := serve(t, handler)
		e.Sink = true
		err := (&httpConnector{initialBackoff: time.Millisecond}).Publish(t.Context(), e, connector.Publication{ID: "1", Parts: []connector.Part{connectortest.Part(t, "text", 1)}})
		wantPermanent(t, err, want)
	}
}

// Each publication eventually arrives in full, no matter how often its publisher is killed. The server's certificate
// is trusted through the user's environment.
func TestKilled(t *testing.T) {
	box := &inbox{}
	server := httptest.NewUnstartedServer(box)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // otherwise the server logs the killed clients
	server.StartTLS()
	defer server.Close()
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", caFile)
	e := connector.Endpoint{URI: server.URL + "/a", Sink: true}
	text := random(4 << 20)
	newPublication := func(i int) connector.Publication {
		return connector.Publication{ID: fmt.Sprint("run-", i), Parts: []connector.Part{connectortest.Part(t, fmt.Sprint(i, text), 1)}}
	}
	arrived := map[int]bool{}
	connectortest.Killed(t, e, 8, newPublication, func(i int, done bool) {
		box.mu.Lock()
		defer box.mu.Unlock()
		for id, bodies := range box.bodies { // a killed publisher's request may belong to an earlier publication
			for _, body := range bodies {
				if number := strings.TrimPrefix(id, "run-"); body != number+text {
					t.Errorf("body of %s is corrupt or incomplete (%d bytes)", id, len(body))
				}
			}
		}
		arrived[i] = arrived[i] || len(box.bodies[fmt.Sprint("run-", i)]) > 0
		if done && !arrived[i] {
			t.Errorf("publication %d is missing", i)
		}
		box.bodies = nil
	})
}

// A restarting server receives the rows once it is back.
func TestRestart(t *testing.T) {
	box := &inbox{}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() {
		e := connector.Endpoint{URI: "http://" + address + "/", Sink: true}
		done <- (&httpConnector{initialBackoff: 50 * time.Millisecond}).Publish(context.Background(), e, connector.Publication{ID: "1"})
	}()
	time.Sleep(100 * time.Millisecond)
	if l, err = net.Listen("tcp", address); err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: box, ReadHeaderTimeout: time.Minute}}
	server.Start()
	defer server.Close()
	if err := <-done; err != nil || len(box.bodies["1"]) != 1 {
		t.Errorf("received %v, %v; want one request", box.bodies, err)
	}
}

// The publications of a stream share a connection, even if the responses have bodies.
func TestSeries(t *testing.T) {
	const publications = 200
	box, clients := &inbox{}, map[string]bool{}
	e := serve(t, func(w http.ResponseWriter, r *http.Request) {
		box.ServeHTTP(w, r)
		box.mu.Lock()
		defer box.mu.Unlock()
		clients[r.RemoteAddr] = true
		fmt.Fprint(w, "taken")
	})
	e.Sink = true
	w, part := &httpConnector{}, connectortest.Part(t, "{}\n", 1)
	for i := range publications {
		if err := w.Publish(t.Context(), e, connector.Publication{ID: fmt.Sprint(i), Series: "s", Number: uint64(i), Parts: []connector.Part{part}}); err != nil {
			t.Fatal(err)
		}
	}
	box.mu.Lock()
	defer box.mu.Unlock()
	if len(box.bodies) != publications || len(clients) > publications/10 { // a request can start before the previous connection is idle
		t.Errorf("got %d connections for %d publications, want at most 20 for 200", len(clients), len(box.bodies))
	}
}
