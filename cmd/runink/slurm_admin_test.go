package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/job/plainserver"
	"github.com/runink/runink/tools/testenv"
)

// submitHostAgent is an agent that knows only the name of its cluster.
type submitHostAgent struct {
	v1.UnimplementedJobServiceServer
}

func (submitHostAgent) ListPartitions(context.Context, *v1.ListPartitionsRequest) (*v1.ListPartitionsResponse, error) {
	return &v1.ListPartitionsResponse{Cluster: "test"}, nil
}

func serveSubmitHostAgent(t *testing.T, socket string) {
	listen := func(path string) net.Listener {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	s := grpc.NewServer()
	v1.RegisterJobServiceServer(s, submitHostAgent{})
	go s.Serve(listen(socket))
	t.Cleanup(s.Stop)
	go plainserver.Server{Jobs: submitHostAgent{}, MaxSize: 1 << 20}.Serve(t.Context(), listen(plain.SocketPath(socket)))
}

func TestAdminVerbsUseTheCallersCredentials(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startRealCluster(t)
	bin := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"runink", "scontrol", "sacctmgr"} {
		if err := os.Symlink(self, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	socket := filepath.Join(bin, "s")
	serveSubmitHostAgent(t, socket)
	run := func(wantCode int, want, line string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
		cmd.Env = append(os.Environ(), asBinary+"=1", "PATH="+bin, plain.SocketVariable+"="+socket)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != wantCode || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want exit code %d and %q:\n%s", line, err, wantCode, want, out)
		}
	}
	const drain = "scontrol update NodeName=n1 State=DRAIN Reason='new disk'"
	run(1, "scontrol: error: Access/permission denied", clientconfig.EnvConfig+"="+bin+"/none.json "+drain)
	run(0, "", drain)
	run(0, "new disk", "runink node get n1")
	run(1, "readonly mode", "sacctmgr -r -i add qos long")
	run(0, "Changes Discarded", "sacctmgr add qos long </dev/null")
	run(0, "(N/y)", "echo y | sacctmgr add qos long")
	run(0, "Modified qos", "sacctmgr -i modify qos long set MaxWall=60")
	run(0, "1h0m0s", "runink qos list")
	run(1, "Nothing new added", "sacctmgr -i add qos long")
}
