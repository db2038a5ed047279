//go:build cluster

package processes

import (
	"fmt"
	"strings"
	"testing"
)

// testImportFromSlurm changes the site's default partition, so it must run last.
func (s *jobSite) testImportFromSlurm(t *testing.T) {
	u := &warehouseUser{t: t, c: s.c, dir: t.TempDir()}
	const conf = `Licenses=matlab:2
NodeName=n[2-3] CPUs=2
NodeName=n[4-5] CPUs=2 Features=ssd
PartitionName=old Nodes=ALL Default=YES MaxTime=%s DefMemPerCPU=64 AllowAccounts=gene_lab
`
	args := func(maxTime string) []string {
		return []string{
			"import-slurm", "--conf", u.write("slurm.conf", fmt.Sprintf(conf, maxTime)),
			"--dump", u.write("cluster.cfg", "Cluster - 'c':QOS='short'\nParent - 'root'\nAccount - 'gene_lab':Fairshare=7\nParent - 'gene_lab'\nUser - 'ada':DefaultAccount='gene_lab'\n"),
			"--dump", u.write("qos.txt", "Name|MaxWall\nshort|00:20:00\n"),
			"--passwd", u.write("passwd", fmt.Sprintf("ada:x:%d:%d::/home/ada:/bin/sh\n", jobUID, jobGID)), "--group", u.write("group", ""),
		}
	}
	if _, err := s.c.Run(t.Context(), args("1 hour")...); err == nil || !strings.Contains(err.Error(), "slurm.conf:4") {
		t.Errorf("import with an invalid time limit: got %v, want an error at slurm.conf:4", err)
	}
	if out := u.mustRun(append(args("60"), "--dry-run")...); !strings.Contains(out, "these nodes have not joined") {
		t.Errorf("report does not mention the missing node:\n%s", out)
	}
	if out := u.mustRun("herd", "list") + u.mustRun("partition", "list"); strings.Contains(out, "gene-lab") || strings.Contains(out, "old") {
		t.Errorf("dry run changed the cluster:\n%s", out)
	}
	for range 2 {
		u.mustRun(args("60")...)
	}
	s.shell(t)(`sacct -nXP -o partition,account,qos,nodelist,timelimit,state -j $(sbatch --parsable -W -C ssd -L matlab -t 20 --wrap true)
		sbatch -t 21 --wrap true 2>/dev/null || echo refused`, `old\|gene_lab\|short\|n4\|00:20:00\|COMPLETED\nrefused`)
}
