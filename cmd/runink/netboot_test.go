package main

import (
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
)

func TestNetbootAddress(t *testing.T) {
	for _, tt := range []struct {
		text string
		addr string
		port uint16
	}{
		{"10.0.0.5", "10.0.0.5", netboot.DefaultHTTPPort},
		{"10.0.0.5:8080", "10.0.0.5", 8080},
		{"10.0.0.5:0", "", 0},
		{":8080", "", 0},
		{"eth0", "", 0},
	} {
		a, port, err := netbootAddress(tt.text)
		if tt.addr == "" {
			if errs.KindOf(err) != errs.Invalid || errs.HintOf(err) == "" {
				t.Errorf("netbootAddress(%q) error = %v, want Invalid with a hint", tt.text, err)
			}
			continue
		}
		if err != nil || a != netip.MustParseAddr(tt.addr) || port != tt.port {
			t.Errorf("netbootAddress(%q) = %s, %d, %v; want %s, %d", tt.text, a, port, err, tt.addr, tt.port)
		}
	}
}

func TestNetbootKernelArguments(t *testing.T) {
	for _, tt := range []struct {
		name     string
		args     []string
		wantText string // empty if the arguments are valid
	}{
		{"none", nil, ""},
		{"a console and a state disk", []string{"console=ttyS1,115200", "runink.state=path:/dev/nvme0n1"}, ""},
		{"two arguments in one", []string{"a b"}, "is not a single plain kernel argument"},
		{"an iPXE variable", []string{"a=${mac}"}, "is not a single plain kernel argument"},
		{"a key from the machine's record", []string{"runink.node=n7"}, "runink.node is set from each machine's record"},
		{"a disk to install on", []string{"console=tty1", "runink.install=path:/dev/sda"}, "runink.install is set per machine, for machines that install to disk"},
		{"a disk to wipe", []string{"runink.wipe=serial:S1"}, "runink.wipe is set per machine"},
		{"a token", []string{"runink.token=rt_x"}, "is set from each machine's record"},
		{"unknown Runink key", []string{"runink.sate=none"}, "runink.sate"},
		{"invalid value", []string{"runink.state=sda"}, "runink.state"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := checkAppendArgs(tt.args)
			if tt.wantText == "" {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			if errs.KindOf(err) != errs.Invalid || !strings.Contains(err.Error(), tt.wantText) || !strings.Contains(err.Error(), "--append") {
				t.Errorf("error = %v, want Invalid for --append containing %q", err, tt.wantText)
			}
		})
	}
}

// After a power cut, the boot host may be the first to start. The missing iPXE stops the server before it opens ports.
func TestNetbootDoesNotNeedTheClusterToStart(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	t.Setenv("RUNINK_CONFIG", filepath.Join(t.TempDir(), "config"))
	t.Setenv(clientconfig.EnvAPIKey, "rk_test")
	mustCLI(t, "", "context", "add", "down", "--address", silent.Addr().String(), "--ca", "sha256:"+strings.Repeat("0", 64))
	cfg, err := clientconfig.Load()
	if err != nil {
		t.Fatal(err)
	}
	cfg.Contexts["down"].TimeScale = 0.01
	if err := cfg.Save(); err != nil {
		t.Fatal(err)
	}
	empty := t.TempDir()
	out, err := cli(t, "", "netboot", "--listen", "127.0.0.1", "--image", empty, "--ipxe", empty)
	if err == nil || !strings.Contains(err.Error(), empty) || !strings.Contains(out, "machines will wait") {
		t.Errorf("got %v after:\n%s", err, out)
	}
}
