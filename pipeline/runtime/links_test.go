package runtime_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/edge/tlslink"
	"github.com/runink/runink/tools/testenv"
)

// Only the expected process gets a link, and only once.
func TestLinkIdentity(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	ctx, ca, addr := t.Context(), newTestCA(t), freeAddress(t)
	l, err := tlslink.Network{}.Listen(ctx, addr, ca.issue(t, uri("sum", 5)), []string{uri("read", 5)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dial := func(ctx context.Context, issuer *testCA, self, peer string) (edge.Conn, error) {
		id := issuer.issue(t, self)
		id.CA = ca.pem
		return tlslink.Network{}.Dial(ctx, addr, id, peer)
	}
	expectRejected := func(name string, issuer *testCA, self string) {
		c, err := dial(ctx, issuer, self, uri("sum", 5))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Errorf("%s received data", name)
		}
	}
	expectRejected("an older epoch", ca, uri("read", 4))
	expectRejected("another slice", ca, uri("other", 5))
	expectRejected("a certificate from another CA", newTestCA(t), uri("read", 5))

	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := dial(short, ca, uri("read", 5), uri("sum", 6)); !errors.Is(err, errs.Timeout) || !strings.Contains(err.Error(), "does not belong to") {
		t.Errorf("dialing a listener of an older epoch: got error %v, want a Timeout that names the certificate", err)
	}

	out, err := dial(ctx, ca, uri("read", 5), uri("sum", 5))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := l.Accept(ctx, uri("read", 5))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	expectRejected("a second connection", ca, uri("read", 5))
	got := make([]byte, 4)
	_, writeErr := out.Write([]byte("rows"))
	if _, err := io.ReadFull(in, got); writeErr != nil || err != nil || string(got) != "rows" {
		t.Errorf("the listener read %q with errors %v and %v, want the bytes of the expected peer", got, writeErr, err)
	}
}

func uri(slice string, epoch uint64) string { return slicechan.SliceURI("r1", slice, epoch) }
