package simnet

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		write := func(c net.Conn, text string) {
			t.Helper()
			for _, b := range []byte(text) {
				_, err := c.Write([]byte{b})
				must(err)
			}
		}
		expect := func(c net.Conn, want string, wantErr error) {
			t.Helper()
			must(c.SetReadDeadline(time.Now().Add(time.Minute)))
			if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, wantErr) {
				t.Fatalf("read %q, %v; want %q, %v", got, err, want, wantErr)
			}
		}
		n, a, b := New(1), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		n.SetPower(a, true)
		n.SetPower(b, true)
		process := n.NewProcess(b)
		l, err := process.Listen(t.Context(), "[::]:80")
		must(err)
		client, err := n.NewProcess(a).Dial(t.Context(), "192.0.2.2:80")
		must(err)
		server, err := l.Accept()
		must(err)

		n.Delay(a, b, time.Second)
		repair := n.Cut(a, b)
		write(client, "held, in order")
		write(server, "other way")
		expect(server, "", os.ErrDeadlineExceeded)
		expect(client, "other way", os.ErrDeadlineExceeded)
		repair()
		expect(server, "held, in order", os.ErrDeadlineExceeded)

		write(server, "lost")
		n.SetPower(b, false)
		process.Kill()
		expect(client, "", os.ErrDeadlineExceeded)
		n.SetPower(b, true)
		expect(client, "", nil)
		if _, err := n.NewProcess(a).Dial(t.Context(), "192.0.2.2:80"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial a closed port: %v", err)
		}
	})
}
