package tasknet

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/tasks"
)

// server answers every request, and cannot read partition 1.
type server struct{ tasks.Client }

func (server) Run(_ context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	started()
	if req.Attempt == 2 {
		return nil, errors.New("stopping")
	}
	return &tasks.Response{RemoteBytes: int64(req.Stage)}, nil
}

func (server) Fetch(_ context.Context, _ []shuffle.ID, partition int) (io.ReadCloser, error) {
	if partition == largePartition {
		return io.NopCloser(strings.NewReader(largeOutput)), nil
	}
	if partition == 1 {
		return io.NopCloser(io.MultiReader(strings.NewReader("some"), iotest.ErrReader(errors.New("bad sector")))), nil
	}
	return io.NopCloser(strings.NewReader("rows")), nil
}

func (server) TakeOver(context.Context, *tasks.Succession) ([]shuffle.ID, error) { return nil, nil }

func (server) Copy(context.Context, *tasks.Copies) (*tasks.Failure, error) { return nil, nil }

func listen(t *testing.T, ca *pki.Authority, run, slice string, epoch uint64) (tasks.Network, tasks.Peer) {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err1 := ca.IssueSlice(pki.SliceID{Run: run, Slice: slice, Epoch: epoch}, key.Public(), time.Now(), time.Hour)
	der, err2 := x509.MarshalPKCS8PrivateKey(key)
	address, err3 := freeport.Loopback()
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	self := tasks.Peer{Slice: slice, Epoch: epoch, Address: address}
	n, err := Listen(t.Context(), tasks.Endpoint{
		Run: run, Self: self, Coordinator: tasks.Peer{Slice: "main", Epoch: 2}, PingAfter: time.Minute,
		TLS: slicechan.TLS{Cert: string(pki.EncodeCerts(cert)), Key: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), CA: string(pki.EncodeCerts(ca.Cert()))},
	}, server{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n, self
}

func newAuthority(t *testing.T) *pki.Authority {
	t.Helper()
	ca, err := pki.NewSliceAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func fetch(ctx context.Context, c tasks.Client, partition int) (string, error) {
	r, err := c.Fetch(ctx, nil, partition)
	if err != nil {
		return "", err
	}
	data, err := io.ReadAll(r)
	return string(data), errors.Join(err, r.Close())
}

func TestWhoMayCall(t *testing.T) {
	ca := newAuthority(t)
	_, worker := listen(t, ca, "r1", "main-w1", 1)
	for name, tt := range map[string]struct {
		ca               *pki.Authority
		run, slice       string
		epoch            uint64
		mayFetch, mayRun bool
	}{
		"the coordinator":         {ca, "r1", "main", 2, true, true},
		"an earlier coordinator":  {ca, "r1", "main", 1, true, false},
		"another worker":          {ca, "r1", "main-w2", 1, true, false},
		"another run":             {ca, "r2", "main", 2, false, false},
		"a run with a longer ID":  {ca, "r10", "main", 2, false, false},
		"another cluster's slice": {newAuthority(t), "r1", "main", 2, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := listen(t, tt.ca, tt.run, tt.slice, tt.epoch)
			n.(*network).Run = "r1" // so that the caller accepts the worker, and the worker's check decides
			if rows, err := fetch(t.Context(), n.Dial(worker), 0); (rows == "rows") != tt.mayFetch {
				t.Errorf("Fetch = %q, %v; want success = %t", rows, err, tt.mayFetch)
			}
			started := false
			res, err := n.Dial(worker).Run(t.Context(), &tasks.Request{Stage: 7}, func() { started = true })
			if (err == nil && res.RemoteBytes == 7) != tt.mayRun || started != tt.mayRun {
				t.Errorf("Run = %+v, %v, started = %t; want success = %t", res, err, started, tt.mayRun)
			}
		})
	}
}

func TestOnlyASuccessorTakesOver(t *testing.T) {
	ca := newAuthority(t)
	_, worker := listen(t, ca, "r", "main-w1", 1)
	first, firstPeer := listen(t, ca, "r", "main", 2)
	next, nextPeer := listen(t, ca, "r", "main", 3)
	other, otherPeer := listen(t, ca, "r", "main-w2", 4)
	for _, step := range []struct {
		name        string
		caller      tasks.Network
		named       tasks.Peer
		succeeds    bool
		coordinator tasks.Network // afterwards
	}{
		{"another worker", other, otherPeer, false, first},
		{"another worker names the successor", other, nextPeer, false, first},
		{"the successor", next, nextPeer, true, next},
		{"the predecessor", first, firstPeer, false, next},
	} {
		if _, err := step.caller.Dial(worker).TakeOver(t.Context(), &tasks.Succession{Coordinator: step.named}); (err == nil) != step.succeeds {
			t.Errorf("%s: TakeOver = %v, want success = %t", step.name, err, step.succeeds)
		}
		for i, n := range []tasks.Network{first, next, other} {
			_, runErr := n.Dial(worker).Run(t.Context(), &tasks.Request{}, func() {})
			_, copyErr := n.Dial(worker).Copy(t.Context(), &tasks.Copies{})
			if may := n == step.coordinator; (runErr == nil) != may || (copyErr == nil) != may {
				t.Errorf("%s: caller %d gets %v and %v, want success = %t", step.name, i, runErr, copyErr, may)
			}
		}
	}
}

// The address of a worker may pass to its next attempt, which has none of the outputs.
func TestAnotherAttemptAtTheAddress(t *testing.T) {
	ca := newAuthority(t)
	_, worker := listen(t, ca, "r", "main-w1", 2)
	n, _ := listen(t, ca, "r", "main", 2)
	worker.Epoch = 1
	if _, err := fetch(t.Context(), n.Dial(worker), 0); !errors.Is(err, errs.Denied) {
		t.Errorf("Fetch returned %v, want Denied", err)
	}
}

func TestErrorsAfterTheHeader(t *testing.T) {
	ca := newAuthority(t)
	_, worker := listen(t, ca, "r", "main-w1", 1)
	n, _ := listen(t, ca, "r", "main", 2)
	if _, err := fetch(t.Context(), n.Dial(worker), 1); !errors.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), "bad sector") {
		t.Errorf("Fetch returned %v, want Corrupt with the cause", err)
	}
	if res, err := n.Dial(worker).Run(t.Context(), &tasks.Request{Attempt: 2}, func() {}); err == nil {
		t.Errorf("Run = %+v, want an error", res)
	}
}
