package connect_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/sdk/connector"
)

// pidConnector has one split, whose name is the connector's process ID.
type pidConnector struct{}

func (pidConnector) Plan(connector.Endpoint) (connector.Facts, error) { return connector.Facts{}, nil }

func (pidConnector) Splits(context.Context, connector.Endpoint) ([]connector.Split, error) {
	return []connector.Split{{Name: strconv.Itoa(os.Getpid())}}, nil
}

func (pidConnector) Read(context.Context, connector.Endpoint, connector.Split, io.Writer) error {
	return nil
}

// In a slice, S3 sources with the same options take turns at one process. No other sources do, and Close stops all.
func TestSourcesShareProcesses(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	egress, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer egress.Close()
	for _, scheme := range []string{"s3", "pid"} {
		if err := os.Symlink(self, filepath.Join(bin, "runink-connect-"+scheme)); err != nil {
			t.Fatal(err)
		}
	}
	o := &connect.Connectors{Plan: &plan.Plan{}, Egress: egress}
	var pids []int
	for i, tt := range []struct {
		uri, region string
		isShared    bool // with the previous source
	}{{"s3://a/1", "x", false}, {"s3://b/2", "x", true}, {"s3://a/3", "y", false}, {"pid://4", "y", false}, {"pid://5", "y", false}, {"s3://a/6", "y", false}} {
		b := &plan.Block{Name: fmt.Sprint(i), Kind: plan.KindSource, URI: tt.uri, Connector: &plan.ConnectorInfo{Options: map[string]string{"region": tt.region}}}
		source, err := o.Source(b, tt.uri)
		if err != nil {
			t.Fatal(err)
		}
		splits, err := source.Splits(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		pid, err := strconv.Atoi(splits[0].Name)
		if err != nil || (i > 0 && pid == pids[i-1]) != tt.isShared {
			t.Errorf("%s has process %d after %v, %v; want shared = %t", tt.uri, pid, pids, err, tt.isShared)
		}
		pids = append(pids, pid)
	}
	if err := o.Close(); err != nil {
		t.Fatal(err)
	}
	for _, pid := range pids {
		if unix.Kill(pid, 0) == nil {
			t.Errorf("process %d still runs", pid)
		}
	}
}
