package agent

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
)

// offerPart acts as a slice that streams content, and returns the agent's last answer.
func offerPart(t *testing.T, att *attempt, p slicechan.Part, content string) *slicechan.Transfer {
	t.Helper()
	agentEnd, sliceEnd, err := slicechan.Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer agentEnd.Close()
	defer sliceEnd.Close()
	s := newSliceTransfers(att, slicechan.NewConn(agentEnd))
	defer s.stop()
	s.handle(t.Context(), &slicechan.TransferRequest{ID: 1, Part: &p})
	for conn := slicechan.NewConn(sliceEnd); ; {
		var d slicechan.Down
		pipe, err := conn.RecvFile(&d)
		if err != nil {
			t.Fatal(err)
		}
		if d.Transfer.Done {
			return d.Transfer
		}
		_, err = pipe.WriteString(content)
		if err = errors.Join(err, pipe.Close()); err != nil && !errors.Is(err, syscall.EPIPE) {
			t.Fatal(err)
		}
	}
}

// holdingStore records the digests that the agent asks it to hold.
type holdingStore struct {
	grpc.ClientConnInterface
	held []string
}

func (s *holdingStore) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	if hold, ok := req.(*apiv1.HoldPartRequest); ok {
		s.held = append(s.held, hold.Part.Digest)
		return nil
	}
	return s.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
}

func TestStreamedPartCountsOnlyWithItsContent(t *testing.T) {
	const rows = "rows and rows"
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
	for _, c := range []struct {
		name, block, content string
		store                grpc.ClientConnInterface
		wantStored           bool
	}{
		{"new", "out", rows, &corruptStore{}, true},
		{"resumed and then restarted", "out", rows, &corruptStore{uploaded: 4}, true},
		{"in the store already", "out", rows, &completeStore{}, true},
		{"other content for a stored digest", "out", "ROWS and rows", &completeStore{}, false},
		{"other content before the resumed range", "out", "ROWS and rows", &corruptStore{uploaded: 4}, false},
		{"cut short", "out", "rows", &corruptStore{}, false},
		{"not an output", "other", rows, &corruptStore{}, false},
	} {
		store := &holdingStore{ClientConnInterface: c.store}
		a.cfg.API = store
		att := a.newAttempt("r/s@1", t.TempDir())
		att.herd, att.streamable = "h", []string{"out"}
		part := slicechan.Part{Block: c.block, Bytes: int64(len(rows)), Digest: digestOf([]byte(rows))}
		if answer := offerPart(t, att, part, c.content); (answer.Fail == nil) != c.wantStored {
			t.Errorf("%s: the upload ended with %+v", c.name, answer.Fail)
		}
		if slices.Contains(store.held, part.Digest) != c.wantStored {
			t.Errorf("%s: the control plane holds %q", c.name, store.held)
		}
	}
}
