//go:build cluster

package systemd

import (
	"context"
	"strings"
	"testing"
)

// batchJobs follows docs/slurm.md on the joined host, where the kernel enforces the limits.
func batchJobs(ctx context.Context, t *testing.T, s *site) {
	for _, line := range []string{
		"node label " + debian + " pool=batch submit-host=true",
		"partition put batch --nodes-with pool=batch --default --cpu-share 0.5 --memory-per-cpu 100Mi",
		"mount put home --at /home",
		"user put ada --uid 2001 --gid 100 --herds hosts",
	} {
		if _, err := s.CLI.Run(ctx, strings.Fields(line)...); err != nil {
			t.Fatal(err)
		}
	}
	s.sh.run(ctx, t, `useradd -m -u 2001 -g 100 ada && for c in sbatch sacct; do ln -s "$(command -v runink)" /home/ada/$c; done`)
	typed := func(line, want string) {
		t.Helper()
		if got := s.sh.run(ctx, t, "(cd /home/ada && setpriv --reuid ada --regid 100 --clear-groups sh -c '"+line+"')"); got != want {
			t.Errorf("%s\ngave %q, want %q", line, got, want)
		}
	}
	typed(`./sbatch -Q --time 1 --wrap "sleep 999"`, "")
	typed(`./sbatch -QW -o hello.out --wrap "id -un" && cat hello.out && stat -c %U hello.out`, "ada\nada")
	typed(`./sbatch -QW --wrap "tail /dev/zero; true" 2>/dev/null; ./sacct -nXP -o state -j 3`, "OUT_OF_MEMORY")
	typed(`./sbatch -QW -d afternotok:1 --wrap true; ./sacct -nXP -o state -j 1; grep -o "DUE TO TIME LIMIT" slurm-1.out`, "TIMEOUT\nDUE TO TIME LIMIT")
}
