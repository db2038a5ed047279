//go:build cluster

package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/servers"
)

// A site whose users are in LDAP, and whose scripts contain its own names.
//
//test:covers internal/slurm/getent controlplane/services/site agent/job agent/jobinit internal/slurm/slurmconf
func TestSiteWithSSSD(t *testing.T) {
	const users, render, chem = 100, 105, 3000
	directory := servers.StartDirectory(t, "users:x:100:\nrender:x:105:ada\n",
		servers.LDAPUser("ada", jobUID, users), servers.LDAPUser("bob", 2002, chem), servers.LDAPUser("eve", 2003, users), servers.LDAPUser("joe", 2004, users),
		servers.LDAPUser("kim", 2005, users), servers.LDAPUser("max", 2006, users), servers.LDAPGroup("chem", chem, "ada", "eve", "joe", "kim", "max"))
	t.Setenv("PATH", directory.Bin+":"+os.Getenv("PATH"))
	s := newJobSite(t.Context(), t)
	expectUsers := func(t *testing.T, want string) {
		t.Helper()
		var names []string
		for _, line := range strings.Split(strings.TrimSpace(s.mustRun("user", "list")), "\n")[1:] {
			names = append(names, strings.Fields(line)[0])
		}
		if got := strings.Join(names, " "); got != want {
			t.Fatalf("the users are %s, want %s", got, want)
		}
	}
	addByHand := func(name string, uid int) {
		s.mustRun("user", "put", name, "--uid", fmt.Sprint(uid), "--gid", "9000", "--herds", "chem-lab")
	}
	s.mustRun("herd", "put", "chem-lab")
	s.mustRun("job-account", "put", "chem-lab", "--slurm", "chem_lab", "--groups", "chem")

	t.Run("sync asks about each user", func(t *testing.T) {
		for i, name := range []string{"ada", "bob", "eve", "joe"} {
			addByHand(name, jobUID+i)
		}
		directory.Change(t, "dn: cn=chem,dc=test\nchangetype: modify\ndelete: memberUid\nmemberUid: eve\n\ndn: uid=joe,dc=test\nchangetype: delete\n")
		s.mustRun("user", "sync", "--groups", "chem")
		expectUsers(t, "ada bob")
	})
	t.Run("a new user needs no sync", func(t *testing.T) {
		s.mustRun("user", "delete", "ada")
		s.mustRun("partition", "put", "batch", "--nodes-with", "pool=batch", "--default", "--cpu-share", "0.1", "--memory-per-cpu", "64Mi", "--allow-groups", "chem")
		s.shell(t)(`id=$(sbatch --parsable -W -A Chem_Lab -o out --wrap 'echo $SLURM_JOB_ACCOUNT $(id -G)'); cat out
			sacct -nXP -A chem_lab -o account -j $id; squeue -h -t all -A chem_lab -o %a; sshare -nP -U -o account`,
			fmt.Sprintf(`chem_lab %d %d %d\nchem_lab\nchem_lab\n *chem_lab[\s\S]*`, users, render, chem))
	})
	t.Run("imported names and defaults reach the job", s.testImportedPolicy)
	t.Run("an unavailable directory deletes nobody", func(t *testing.T) {
		addByHand("kim", 2005) // SSSD has never seen this user.
		addByHand("max", 2006) // SSSD will know this user, but not the user's groups.
		if _, err := output(t.Context(), "", filepath.Join(directory.Bin, "getent"), "passwd", "max"); err != nil {
			t.Fatal(err)
		}
		directory.StopLDAP(t)
		s.mustRun("user", "sync", "--groups", "chem")
		expectUsers(t, "ada bob kim max")
		s.restartAgent(t)
		s.shell(t)(`sbatch --parsable -W --wrap true`, `\d+`)
	})
}

func (s *jobSite) testImportedPolicy(t *testing.T) {
	u := &warehouseUser{t: t, c: s.c, dir: t.TempDir()}
	u.write("gres.conf", "NodeName=n2 Name=gpu Type=geforce_rtx_2080_ti File=/dev/nvidia[0-1]\n")
	report := u.mustRun("import-slurm", "--conf", u.write("slurm.conf", `SlurmdPidFile=/run/slurmd.pid
Prolog=/etc/slurm/prolog
PropagateResourceLimitsExcept=NOFILE
KillOnBadExit=1
JobRequeue=0
NodeName=n2 Features=CPU_GEN:RME Weight=7 Gres=gpu:2
PartitionName=batch Nodes=n2 Default=YES DefMemPerNode=100 AllowGroups=chem
PartitionName=secret Nodes=n2 Hidden=YES
`))
	if !strings.HasPrefix(strings.Join(strings.Fields(report), " "), "PLACE WILL BEHAVE DIFFERENTLY") || !strings.Contains(report, "runink slurm --release 24.11") {
		t.Errorf("the report must begin with the differences, and offer the newer output:\n%s", report)
	}
	shell := s.shell(t)
	shell(`sinfo -hp batch -o '%w %f %G'; sinfo -ho %R | grep -c secret; sinfo -aho %R | grep -c secret`, `7 CPU_GEN:RME\S* gpu:geforce_rtx_2080_ti:2\n0\n1`)
	shell(`scontrol show config | grep JobRequeue`, `JobRequeue += 0`)
	shell(`for type in geforce_rtx_2080_ti h100; do
			sbatch -QW -C CPU_GEN:RME --gres=gpu:$type:1 -o out --wrap "srun --gres=gpu:$type:1 printenv SLURM_MEM_PER_NODE"; cat out
		done`, `100\n100`)
	shell(`ulimit -Sn 321
		for option in -Q --propagate=NOFILE; do sbatch -QW $option -o out --wrap '[ $(ulimit -n) = 321 ] && echo shell || echo node'; cat out; done`, `node\nshell`)
	shell(`srun -n2 sh -c '[ $SLURM_PROCID = 0 ] && exit 3; exec sleep infinity' 2>/dev/null || echo ended
		srun -n2 -K0 sh -c '[ $SLURM_PROCID = 0 ] && exit 3; sleep 1; echo survived' 2>/dev/null || true`, `ended\nsurvived`)
}
