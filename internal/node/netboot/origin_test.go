package netboot

import (
	"context"
	"errors"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/internal/trust/secureboot"
	"github.com/runink/runink/internal/trust/secureboot/signtest"
)

func TestMachineLearnsOfItsRepeatedBoots(t *testing.T) {
	h, _ := newTestServer(t, askBoots())
	synctest.Test(t, func(t *testing.T) {
		for boot := range 6 {
			o, err := ParseOrigin(text(t, get(t, h, machineURL)))
			check(t, err)
			if o.MAC.String() != "52:54:00:12:34:56" || o.Server.String() != "10.0.0.5:7465" || o.Repeats != boot%3 {
				t.Errorf("boot %d has the origin %+v", boot, o)
			}
			time.Sleep(time.Duration(boot%3) * repeatWindow)
		}
	})
	if o, err := ParseOrigin("BOOTIF=01-52-54-00-12-34-56"); o != nil || err != nil {
		t.Errorf("another server's boot has the origin %v, %v", o, err)
	}
}

func TestFetchCluster(t *testing.T) {
	for _, failure := range []error{nil, errors.New("no control node responds")} {
		h, _ := newTestServer(t, askBoots())
		roots := []string{"sha256:ab"}
		h.describe = func(context.Context) (Cluster, error) { return Cluster{Roots: roots}, failure }
		o := Origin{Server: listen(t, h)}
		got, err := o.FetchCluster(t.Context())
		if works := failure == nil; works != (err == nil) || works != slices.Equal(got.Roots, roots) {
			t.Errorf("with the failure %v: got %v, %v", failure, got, err)
		}
	}
}

func listen(t *testing.T, h *httpServer) netip.AddrPort {
	server := httptest.NewServer(h.handler())
	t.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String())
}

func TestSignedServerDescribesItsImage(t *testing.T) {
	dir, image := signtest.NewSite(t).Sign(t, secureboot.SignOptions{Image: signtest.Image(t, 1)})
	s, err := signedServer(dir)
	check(t, err)
	o := Origin{Server: listen(t, s.web)}
	got, err := o.FetchCluster(t.Context())
	check(t, err)
	if len(got.Roots) != 1 || !strings.Contains(image.Cmdline, "runink.ca="+got.Roots[0]) || !slices.Equal(got.Addresses, []string{"10.0.0.1:7460"}) {
		t.Errorf("got %v for %s", got, image.Cmdline)
	}
}

func TestFetchConfigRepeatsTheBootRequest(t *testing.T) {
	const admittedRequests = 2
	for _, url := range []string{machineURL, "/machine?mac=52-54-00-12-34-56&platform=pcbios"} {
		asked := make(chan Machine, admittedRequests+1)
		h, _ := newTestServer(t, func(_ context.Context, r Request) (Answer, error) {
			asked <- r.Machine
			if len(asked) > admittedRequests {
				return Answer{Unknown: true}, nil
			}
			return Answer{KernelArgs: signtest.KernelArgs("runink.node=n7", "runink.token=rt_1")}, nil
		})
		o, err := ParseOrigin(text(t, get(t, h, url)))
		check(t, err)
		o.Server = listen(t, h)
		if config, err := o.FetchConfig(t.Context()); err != nil || config.Token != "rt_1" {
			t.Fatalf("got %+v, %v", config, err)
		}
		if _, err := o.FetchConfig(t.Context()); err == nil {
			t.Error("a machine that is not admitted got a configuration")
		}
		if firmware, node := <-asked, <-asked; firmware != node {
			t.Errorf("the firmware asked as %v, and the node as %v", firmware, node)
		}
	}
}
