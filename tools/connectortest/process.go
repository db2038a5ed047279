// Package connectortest runs a connector as Runink does: as a process of its own, which can be killed.
package connectortest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// processEnv tells a test's program that it is to be the connector.
const processEnv = "RUNINK_TEST_CONNECTOR"

// Main is called by TestMain. The program of the tests is then also that of the connector.
func Main(m *testing.M, c connector.Connector) {
	if os.Getenv(processEnv) != "" {
		connector.Main(c)
		return
	}
	os.Exit(m.Run())
}

// firstFD is the first descriptor behind the standard ones.
const firstFD = 3

// request is what a process is asked.
type request struct {
	wire.Request
	files []*os.File // from firstFD on
	env   []string
	life  time.Duration // then it is killed; 0: never
	data  io.Writer     // takes what comes before the end of the answer; nil: nobody
}

// errDied says that a process ended without an answer.
var errDied = errors.New("the connector ended")

// ask starts a process for one request.
func ask(t testing.TB, e connector.Endpoint, r request) (*wire.Failure, error) {
	t.Helper()
	endpoint, err := json.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	r.Endpoint = endpoint
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env, cmd.Stderr, cmd.ExtraFiles = append(append(os.Environ(), processEnv+"=1"), r.env...), os.Stderr, r.files
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if r.life > 0 {
		killer := time.AfterFunc(r.life, func() { _ = cmd.Process.Kill() }) // it may have ended by itself
		defer killer.Stop()
	}
	defer func() {
		_ = in.Close() // ends the process, if it still runs
		_ = cmd.Wait() // how it ended does not matter any more
	}()
	if err := json.NewEncoder(in).Encode(r.Request); err != nil {
		return nil, errDied
	}
	answer := wire.NewReader(out)
	if r.data != nil {
		if _, err := io.Copy(r.data, answer); err != nil {
			return nil, errDied
		}
	}
	failure, err := answer.End(nil)
	if err != nil {
		return nil, errDied
	}
	return failure, nil
}

// publish reports whether the process answered. Only then p.Refuse is called, if there is one.
func publish(t testing.TB, e connector.Endpoint, p connector.Publication, life time.Duration) bool {
	t.Helper()
	var refused bytes.Buffer
	r := request{Request: wire.Request{Op: wire.OpPublish, Publication: p.ID, Refusals: p.Refuse != nil}, life: life, data: &refused}
	r.Series, r.Number, r.Follows, r.AtLeastOnce = p.Series, p.Number, p.Follows, p.AtLeastOnce
	for i, part := range p.Parts {
		r.files = append(r.files, part.File)
		r.Parts = append(r.Parts, wire.Part{FD: firstFD + i, Rows: part.Rows, Size: part.Size, Header: part.Header, Archive: part.Archive})
	}
	failure, err := ask(t, e, r)
	if failure != nil {
		t.Fatalf("publish: %s", failure.Message)
	}
	for lines := json.NewDecoder(&refused); err == nil && lines.More(); {
		var r connector.Refused
		if derr := errors.Join(lines.Decode(&r), p.Refuse(r)); derr != nil {
			t.Fatal(derr)
		}
	}
	return err == nil
}

// Part makes a part of a publication.
func Part(t testing.TB, text string, rows int64) connector.Part {
	t.Helper()
	f, err := os.CreateTemp(t.TempDir(), "part")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
	return connector.Part{File: f, Rows: rows, Size: int64(len(text))}
}
