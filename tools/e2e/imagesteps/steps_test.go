//go:build cluster

package imagesteps

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

const root = "../../.."

// shared is a cluster with the control node n1. The worker n4 is powered off.
var shared = topology.Shared{
	Name: "imagesteps", Config: vm.Config{Bin: root + "/bin/runink", Image: root + "/build/image", Nodes: 1, Spare: 3}, RequiredFiles: []string{root + "/build/image"},
}

func TestMain(m *testing.M) { shared.Main(m) }

//test:covers pipeline/execstep agent/pipeline agent/systems slice/sandbox tools/smallsystem
func TestPythonStepOnAnImageNode(t *testing.T) {
	python, system := servers.Python(t), filepath.Join(t.TempDir(), "system")
	c := shared.Cluster(t)
	ctx := topology.Context(t, c, 8*time.Minute)
	if err := errors.Join(
		smallsystem.Make(ctx, system), smallsystem.AddPyarrow(ctx, system, python),
		smallsystem.AddStandInGPU(system),
		c.Machine("n4").Configure(func(m *qemu.MachineConfig) { m.SSE4 = true }), c.Join(ctx, "n4"),
	); err != nil {
		t.Fatal(err)
	}
	checkPythonStep(ctx, t, c.CLI.Cmd, system, "n4", "/dev/nvidia0")
}

func checkPythonStep(ctx context.Context, t *testing.T, command func(context.Context, ...string) *exec.Cmd, system, node, device string) {
	try := func(line, want string) error {
		out, err := command(ctx, strings.Fields(line)...).CombinedOutput()
		if got := fmt.Sprint(string(out), err); !regexp.MustCompile(want).MatchString(got) {
			return fmt.Errorf("runink %s printed\n%s\nwant %s", line, got, want)
		}
		return nil
	}
	expect := func(line, want string) {
		t.Helper()
		if err := try(line, want); err != nil {
			t.Fatal(err)
		}
	}
	const succeeds = `<nil>$`
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	submit := fmt.Sprintf("run %s/share.dsl --herd lab --wait --id-file %[1]s/id --param device=%s", dir, device)
	expect("herd put lab", succeeds)
	expect(submit, `system "ml" not found`)
	expect("system put ml --from "+system, succeeds)
	expect(submit, `no partition that herd lab may use has the system ml`)
	expect("partition put gpu --system ml --memory-per-cpu 128Mi --nodes-with node="+node, succeeds)
	wait.For(ctx, t, "the node to find its GPU", func() error { return try("node get "+node, `(?s)state +ready.*gpu`) })

	expect(submit, succeeds)
	text, err := os.ReadFile(dir + "/id")
	if err != nil {
		t.Fatal(err)
	}
	id := strings.TrimSpace(string(text))
	const sees = `gpu=0:3 system=one writable=/tmp\+/dev/shm home=False cpuinfo=True seccomp=True`
	expect("artifact get "+id+"/shares", `id,n,share,sees\n1,4,25,`+sees+`\n3,25,4,`+sees+`\n`+succeeds)
	expect("artifact get --open "+id+"/rejected", `"step":"Share".*ArrowInvalid: divide by zero.*"original":"2,0"`)
	if try("artifact get "+id+"/rejected", `divide by zero`) == nil {
		t.Error("the exception's text is not sealed")
	}
	expect("lineage "+id, `system ml@sha256:`)
	wait.For(ctx, t, "the step's output", func() error { return try("logs "+id, `the model is loaded`) })
}
