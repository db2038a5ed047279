package main

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/servers"
)

func TestNodePower(t *testing.T) {
	startRealCluster(t, "600m")
	b := servers.StartIPMI(t)
	for _, x := range []struct {
		stdin, line, want string
		fails             bool
	}{
		{"wrong", "node bmc put n7 " + b.URL, "refuses user runink", true},
		{"", "node power on n7", "no BMC is recorded", true},
		{b.Password + "\n", "node bmc put n7 " + b.URL, "n7 off " + b.URL + "?cipher=", false},
		{b.Password, "node bmc put n8 " + b.URL, "that is the BMC of node n7", true},
		{"", "node power on n7 --boot floppy", "boot", true},
		{"", "node power on n7 --boot network", "n7 on", false},
		{"", "node power cycle n7", "n7 on", false},
		{"", "node power off n7", "n7 off", false},
		{"", "node power status", "n7 off", false},
		{"", "audit", "power.switch", false},
		{"", "node bmc delete n7", "", false},
		{"", "node power status n7", "no BMC is recorded", true},
	} {
		out, said, status := runink(t, x.stdin, strings.Fields(x.line)...)
		if got := strings.Join(strings.Fields(out+said), " "); !strings.Contains(got, x.want) || status != 0 != x.fails {
			t.Fatalf("%s ends with %d, want %q:\n%s", x.line, status, x.want, got)
		}
	}
	if got := b.Orders(t); got != "boot pxe, power 1, power 0, power 1, power 0" {
		t.Errorf("the machine was told: %s", got)
	}
}
