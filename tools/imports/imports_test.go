package imports

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

const module = "github.com/runink/runink/"

// rule is one row of the matrix. Packages under dir may import each other and the packages under the allowed
// directories, but nothing else in this project. The first matching row applies.
type rule struct {
	dir     string
	allowed []string
}

// engineParts lists what the engine's subpackages may import. The engine itself is not among them.
var engineParts = []string{"sdk", "internal", "pipeline/expr", "pipeline/format", "pipeline/operator", "pipeline/parallel", "pipeline/planner", "pipeline/scratch", "pipeline/spill", "pipeline/vector"}

var matrix = []rule{
	{"api/runink/v1", nil},
	{"sdk", nil},
	{"internal/plan", nil},
	{"internal/retry", nil},
	{"internal", []string{"api", "sdk"}},
	{"pipeline/engine/files", engineParts},
	{"pipeline/engine/shuffle", engineParts},
	{"pipeline/engine/exchange", append([]string{"pipeline/engine/files"}, engineParts...)},
	{"pipeline/engine/streaming", append([]string{"pipeline/engine/files", "pipeline/engine/exchange", "pipeline/state"}, engineParts...)},
	{"pipeline/expr", []string{"sdk", "internal", "pipeline/vector"}},
	{"pipeline", []string{"sdk", "internal"}},
	{"connectors", []string{"sdk", "internal", "pipeline"}},
	{"netpol", []string{"internal"}},
	{"slice", []string{"internal", "netpol"}},
	{"agent/jobinit", []string{"api", "sdk", "internal"}},
	{"agent/statedisk", []string{"internal"}},
	{"agent/daemons", []string{"internal", "slice"}},
	{"agent/rejoin", []string{"api", "internal", "slice"}},
	{"agent/hardware", []string{"api", "internal", "slice", "agent/statedisk"}},
	{"agent/cache", []string{"internal", "agent/hardware", "agent/statedisk"}},
	{"agent/telemetry", []string{"api", "internal", "slice", "agent/statedisk"}},
	{"agent/direct", []string{"internal"}},
	{"agent/workload", []string{"api", "internal", "slice"}},
	{"agent/pipeline", []string{"api", "internal", "slice", "agent/cache", "agent/hardware", "agent/statedisk", "agent/telemetry", "agent/workload"}},
	{"agent/job", []string{"api", "internal", "slice", "agent/hardware", "agent/ports", "agent/statedisk", "agent/systems", "agent/workload"}},
	{"agent", []string{"api", "internal", "slice", "netpol"}},
	{"controlplane/barn", []string{"internal"}},
	{"controlplane/scheduler", []string{"api", "internal/sorted", "internal/topology", "internal/units"}},
	{"controlplane/simulate", []string{"internal", "controlplane/scheduler"}},
	{"controlplane/identity", []string{"api", "internal", "controlplane/barn"}},
	{"controlplane/secrets", []string{"api", "internal", "controlplane/barn"}},
	{"controlplane/governance", []string{"api", "internal", "controlplane/barn"}},
	{"controlplane/artifacts", []string{"api", "internal", "controlplane/barn"}},
	{"controlplane/replica", []string{"api", "internal", "controlplane/barn", "controlplane/identity"}},
	{"controlplane/retention", []string{"internal", "controlplane/barn"}},
	{"controlplane/service", []string{"api", "internal", "controlplane/barn", "controlplane/identity", "controlplane/secrets", "controlplane/artifacts", "controlplane/runs", "controlplane/replica"}},
	{"controlplane/address", []string{"api", "internal", "controlplane/barn", "controlplane/identity", "controlplane/secrets", "controlplane/service"}},
	{"controlplane/services", []string{"api", "internal", "controlplane/barn", "controlplane/identity", "controlplane/secrets", "controlplane/artifacts", "controlplane/runs", "controlplane/service", "controlplane/address", "controlplane/scheduler", "controlplane/retention", "controlplane/governance", "controlplane/replica"}},
	{"controlplane/runs/model", []string{"api", "internal", "controlplane/barn", "controlplane/scheduler"}},
	{"controlplane/runs/depend", []string{"api", "controlplane/barn", "controlplane/runs/model"}},
	{"controlplane/runs/metastore", []string{"internal", "controlplane/barn", "controlplane/artifacts", "controlplane/runs/model"}},
	{"controlplane/runs/admission", []string{"api", "internal", "controlplane/barn", "controlplane/runs/depend", "controlplane/scheduler", "controlplane/artifacts", "controlplane/runs/model"}},
	{"controlplane/runs/lifecycle", []string{"api", "internal", "controlplane/barn", "controlplane/scheduler", "controlplane/artifacts", "controlplane/runs/model", "controlplane/runs/depend", "controlplane/runs/metastore", "controlplane/runs/admission"}},
	{"controlplane/runs/placement", []string{"internal", "controlplane/barn", "controlplane/scheduler", "controlplane/runs/model", "controlplane/runs/metastore", "controlplane/runs/lifecycle"}},
	{"controlplane/runs/streaming", []string{"api", "internal", "controlplane/barn", "controlplane/artifacts", "controlplane/retention", "controlplane/runs/model", "controlplane/runs/lifecycle"}},
	{"controlplane/runs", []string{"api", "internal", "controlplane/barn", "controlplane/scheduler", "controlplane/artifacts", "controlplane/retention"}},
	{"controlplane/apiserver/ui", []string{"api", "internal", "controlplane/apiserver/rest"}},
	{"controlplane/apiserver", []string{"api", "internal", "controlplane"}},
	{"init/devnode", []string{"sdk", "internal", "slice"}},
	{"init", []string{"internal"}},
	{"cmd/runink/admin", []string{"api", "sdk", "internal", "netpol", "slice", "controlplane", "init/host", "image"}},
	{"cmd/runink/clibase", []string{"internal", "pipeline"}},
	{"cmd/runink/sqlcmd", []string{"sdk", "internal", "pipeline", "cmd/runink/clibase"}},
	{"cmd/runink/sqlexec", nil},
	{"cmd", []string{"api", "sdk", "internal", "pipeline", "connectors", "netpol", "slice", "agent", "controlplane", "init", "image"}},
	{"image", []string{"api", "internal"}},
	{"qemu", []string{"api", "internal"}},
	{"tools/bench/cores/predict", []string{"pipeline/parallel", "tools/bench/cores", "cmd/runink/sqlcmd"}},
	{"tools", []string{"api", "sdk", "internal", "pipeline", "netpol", "slice", "agent", "controlplane", "init", "image", "qemu", "cmd/runink/admin"}},
}

// apiUsers lists the directories that may import an internal package that imports api. All other packages must not
// depend on protobuf, even through a helper.
var apiUsers = []string{"api", "internal", "agent", "controlplane", "init/devnode", "cmd", "tools", "image", "qemu"}

type pkg struct {
	ImportPath string
	Imports    []string
	Standard   bool
	Module     *struct{ Path string }
}

func list(t *testing.T, dir string, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports,Standard,Module"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		var ee *exec.ExitError
		if errors.As(err, &ee) {
			t.Fatalf("go list: %v\n%s", err, ee.Stderr)
		}
		t.Fatal(err)
	}
	var pkgs []pkg
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

func below(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func TestImportMatrix(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root := filepath.Join("..", "..")
	pkgs := list(t, root, "./...")
	importsAPI := map[string]bool{}
	for _, p := range pkgs {
		for _, imp := range p.Imports {
			if below(strings.TrimPrefix(imp, module), "api") {
				importsAPI[strings.TrimPrefix(p.ImportPath, module)] = true
			}
		}
	}
	for _, p := range pkgs {
		self, ours := strings.CutPrefix(p.ImportPath, module)
		if !ours {
			t.Errorf("%s: package is outside the module", p.ImportPath)
			continue
		}
		var r *rule
		for i := range matrix {
			if below(self, matrix[i].dir) {
				r = &matrix[i]
				break
			}
		}
		if r == nil {
			t.Errorf("%s: no row of the matrix matches this package", self)
			continue
		}
		for _, imp := range p.Imports {
			what, ours := strings.CutPrefix(imp, module)
			if !ours {
				continue
			}
			if importsAPI[what] && below(what, "internal") && !anyBelow(self, apiUsers) {
				t.Errorf("%s imports %s, which imports api", self, what)
			}
			if below(what, r.dir) || anyBelow(what, r.allowed) {
				continue
			}
			t.Errorf("%s imports %s; %s may import only %v", self, what, r.dir, r.allowed)
		}
	}
}

func anyBelow(path string, dirs []string) bool {
	for _, r := range dirs {
		if below(path, r) {
			return true
		}
	}
	return false
}

// Pipeline authors' modules depend on the sdk, so it must not pull in any dependencies.
func TestSDKImportsOnlyTheStandardLibrary(t *testing.T) {
	for _, p := range list(t, filepath.Join("..", ".."), "-deps", "./sdk/...") {
		if !p.Standard && !strings.HasPrefix(p.ImportPath+"/", module+"sdk/") {
			t.Errorf("sdk depends on %s", p.ImportPath)
		}
	}
}

// Most slices run the built-in engine that has no edges between nodes, and startup dominates the cost of a small
// slice. That engine must therefore not link the code that only such edges need.
func TestEngineLinksNoNetwork(t *testing.T) {
	uses := func(program string) bool {
		for _, p := range list(t, filepath.Join("..", ".."), "-deps", "./cmd/"+program) {
			if p.ImportPath == "crypto/tls" || p.ImportPath == "net/http" || strings.HasPrefix(p.ImportPath, "google.golang.org/") {
				return true
			}
		}
		return false
	}
	if uses("runink-engine") || !uses("runink-engine-net") {
		t.Errorf("runink-engine links network code: %t, runink-engine-net: %t", uses("runink-engine"), uses("runink-engine-net"))
	}
}

// Initializing gRPC and the API would take longer than everything else that sbatch does.
func TestSbatchLinksNoAPI(t *testing.T) {
	for _, p := range list(t, filepath.Join("..", ".."), "-deps", "./cmd/runink-sbatch") {
		if p.ImportPath == "net/http" || strings.HasPrefix(p.ImportPath, "google.golang.org/") {
			t.Errorf("runink-sbatch links %s", p.ImportPath)
		}
	}
}

// Initializing these packages would take longer than a small query.
func TestSQLLinksNoClusterCode(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	slow := []string{module + "api", module + "agent", module + "controlplane", "google.golang.org/grpc", "github.com/prometheus"}
	for _, p := range list(t, filepath.Join("..", ".."), "-deps", "./cmd/runink-sql") {
		if anyBelow(p.ImportPath, slow) {
			t.Errorf("runink-sql links %s", p.ImportPath)
		}
	}
}

// Any further import would let more of runink's packages initialize before sqlexec.
func TestSQLExecInitializesEarly(t *testing.T) {
	if got := list(t, filepath.Join("..", ".."), "./cmd/runink/sqlexec")[0].Imports; !slices.Equal(got, []string{"os", "syscall"}) {
		t.Errorf("sqlexec imports %q, want only os and syscall", got)
	}
}

// Nodes have no time zone files, so the binaries that run schedules and expressions embed the time zone database.
func TestZonesAreBuiltIn(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for program, want := range map[string]bool{"runink-node": true, "runink-engine": true, "runink-sbatch": false} {
		has := slices.ContainsFunc(list(t, filepath.Join("..", ".."), "-deps", "./cmd/"+program), func(p pkg) bool { return p.ImportPath == "time/tzdata" })
		if has != want {
			t.Errorf("%s embeds time/tzdata: %t", program, has)
		}
	}
}
