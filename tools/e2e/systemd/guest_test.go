//go:build cluster

package systemd

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// shell runs commands in the guest. It sends them over a serial port to the guest's command service.
type shell struct {
	boots chan struct{} // receives a value whenever the service starts

	mu             sync.Mutex
	conn           net.Conn
	lastID         int
	pendingResults map[string]chan commandResult
}

type commandResult struct {
	status int
	out    string
}

func newShell() *shell {
	return &shell{boots: make(chan struct{}, 16), pendingResults: map[string]chan commandResult{}}
}

// serve reads the guest's responses until the machine powers off.
func (s *shell) serve(conn net.Conn) {
	defer conn.Close()
	s.mu.Lock()
	s.conn = conn
	s.mu.Unlock()
	in := bufio.NewReader(conn)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		f := strings.Fields(line)
		if len(f) == 1 && f[0] == "boot" {
			s.boots <- struct{}{}
			continue
		}
		if len(f) < 2 {
			continue // a partial line from a guest that was reset
		}
		status, err := strconv.Atoi(f[1])
		if err != nil {
			continue
		}
		var out []byte
		if len(f) == 3 {
			if out, err = base64.StdEncoding.DecodeString(f[2]); err != nil {
				continue
			}
		}
		s.mu.Lock()
		c := s.pendingResults[f[0]]
		delete(s.pendingResults, f[0])
		s.mu.Unlock()
		if c != nil {
			c <- commandResult{status, string(out)}
		}
	}
}

// send starts a command and returns the channel that will receive its result.
func (s *shell) send(text string) (chan commandResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID++
	id := fmt.Sprintf("c%d", s.lastID)
	c := make(chan commandResult, 1)
	s.pendingResults[id] = c
	_, err := io.WriteString(s.conn, id+" "+base64.StdEncoding.EncodeToString([]byte(text))+"\n")
	return c, err
}

// try runs a command and returns its exit status and combined output.
func (s *shell) try(ctx context.Context, t *testing.T, text string) (int, string) {
	t.Helper()
	c, err := s.send(text)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case a := <-c:
		return a.status, a.out
	case <-ctx.Done():
		t.Fatalf("the guest did not respond to %q: %v", text, context.Cause(ctx))
		return 0, ""
	}
}

// run is like try, but fails the test if the command fails.
func (s *shell) run(ctx context.Context, t *testing.T, text string) string {
	t.Helper()
	status, out := s.try(ctx, t, text)
	if status != 0 {
		t.Fatalf("command %q exited with status %d in the guest\n%s", text, status, out)
	}
	return out
}

// awaitBoot waits for the guest to boot.
func (s *shell) awaitBoot(ctx context.Context, t *testing.T) {
	t.Helper()
	select {
	case <-s.boots:
	case <-ctx.Done():
		t.Fatalf("the guest did not boot: %v", context.Cause(ctx))
	}
}
