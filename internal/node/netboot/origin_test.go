package netboot

import (
	"context"
	"errors"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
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
		server := httptest.NewServer(h.handler())
		t.Cleanup(server.Close)
		o := Origin{Server: netip.MustParseAddrPort(server.Listener.Addr().String())}
		got, err := o.FetchCluster(t.Context())
		if works := failure == nil; works != (err == nil) || works != slices.Equal(got.Roots, roots) {
			t.Errorf("with the failure %v: got %v, %v", failure, got, err)
		}
	}
}
