package nfsdaemon

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestNeeds(t *testing.T) {
	for options, want := range map[string][]Need{
		"":                           nil,
		"sec=sys,xprtsec=none":       nil,
		"sec=krb5p:sys":              nil,
		"nconnect=4,sec=krb5p":       {{"sec=krb5p", gssd}},
		"sec=krb5i:krb5,xprtsec=tls": {{"sec=krb5i:krb5", gssd}, {"xprtsec=tls", tlshd}},
	} {
		if got := Needs(options); !slices.Equal(got, want) {
			t.Errorf("Needs(%q) = %v, want %v", options, got, want)
		}
	}
}

func TestRunning(t *testing.T) {
	root := fstest.MapFS{"proc/1/comm": {Data: []byte("systemd\n")}, "proc/412/comm": {Data: []byte("rpc.gssd\n")}, "proc/self/comm": {Data: []byte("tlshd\n")}}
	if got := Running(root); !slices.Equal(got, []Daemon{gssd}) {
		t.Errorf("got %v, want only rpc.gssd", got)
	}
}
