//go:build cluster

package systemd

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
)

// followGPUGuide follows docs/jobs/gpu-site.md on the cluster of the migration guide. home is ada's home directory on
// the test host.
func (s *site) followGPUGuide(ctx context.Context, t *testing.T, home string, asRoot func(script, want string) string, asAda func(script, want string)) {
	line, system := pageLines(t, "gpu-site.md"), filepath.Join(s.dir, "ml")
	if err := errors.Join(
		smallsystem.Make(ctx, system), smallsystem.AddPyarrow(ctx, system, servers.Python(t)), smallsystem.AddStandInGPU(system),
		run(ctx, "tar", "-cf", system+".tar", "-C", system, "."),
		run(ctx, "cp", "-r", filepath.Join(root, "examples", "gpu-site"), home), run(ctx, "chown", "-R", "2001:2000", filepath.Join(home, "gpu-site")),
	); err != nil {
		t.Fatal(err)
	}
	s.operate(ctx, t, strings.NewReplacer("runink ", "", "ml.tar", system+".tar").Replace(line("runink system put .*")))
	asRoot(line("runink (?:partition|import-slurm|budget|submit-filter) .*"), "Imported: partitions 1, nodes with new labels 2")

	asAda("until [ $("+line("sinfo .*")+" | grep -c v100) = 2 ]; do sleep 1; done; sbatch -p gpu --wrap true 2>&1 || true", "request a GPU")
	asAda(line("cd .*|sbatch .*|cat .*")+" | sort", `task 0 on n2 has GPU 0\ntask 1 on n3 has GPU 0$`)
	asRoot(line("runink (?:run|artifact) .*"), `(?s)p1,48,1,0\np2,95,9,1\n.*the vibration is negative`)
}
