package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/tools/testenv"
)

func TestImportWritesAConfiguration(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startRealCluster(t)
	dir := t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	file := filepath.Join(dir, "cluster.yaml")
	importSlurm := "import-slurm --conf " + write("slurm.conf", "JobRequeue=0\nNodeName=n[1-2] Features=GEN:RME Weight=5\nPartitionName=gpu Nodes=ALL AllowGroups=chem QOS=long\n") +
		" --dump " + write("cluster.cfg", "Parent - 'root'\nAccount - 'chem_lab':GrpTRESMins=cpu=600\nParent - 'chem_lab'\nUser - 'ada':QOS='long'\n") +
		" --passwd " + write("passwd", "ada:x:2001:3000::/home/ada:/bin/sh\n") + " --group " + write("group", "chem:x:3000:\n")
	importUsage := "import-slurm --dump " + write("usage.txt", "Account|User|RawUsage|GrpTRESRaw\nchem_lab||7200|cpu=120\n")
	runCases(t,
		commandCase{"node label n1 submit-host=true", 0, ""},
		commandCase{importSlurm + " --write " + file, 0, "^PLACE WILL BEHAVE DIFFERENTLY .* The cluster was not changed"},
		commandCase{importSlurm + " --write " + file, clibase.ExitConflict, "already exists"},
		commandCase{"partition set gpu --down", clibase.ExitNotFound, "not found"},
		commandCase{"cluster apply " + file, 0, "applied"},
		commandCase{"node get n1 -o json", 0, `"GEN:RME": "true".*"slurm:weight": "5", "submit-host": "true"`},
		commandCase{importSlurm, 0, "nodes with new labels 0"},
		commandCase{"cluster diff " + file, 0, "^no changes$"},
		commandCase{importUsage, 0, "Imported"},
		commandCase{importUsage, 0, "Imported"},
		commandCase{"budget list", 0, "chem-lab 10.00 2.00"},
		commandCase{"job-account put chem-lab", 0, "slurm=chem_lab$"},
		commandCase{"user set ada --max-jobs 3", 0, ""},
		commandCase{"user put bob --uid 2002 --gid 3000 --herds chem-lab", 0, ""},
		commandCase{"budget put ada@chem-lab --cpu-hours 1", 0, ""},
		commandCase{importSlurm, 0, "user bob in herd chem-lab it stays.* budget ada@chem-lab it stays.* MaxJobs=3 of user ada it stays"},
		commandCase{importSlurm + " --prune", 0, "user bob in herd chem-lab removed.* budget ada@chem-lab removed.* MaxJobs=3 of user ada removed"},
		commandCase{"user delete bob", clibase.ExitNotFound, "not found"},
		commandCase{"budget delete ada@chem-lab", clibase.ExitNotFound, "not found"},
		commandCase{importUsage + " --prune", clibase.ExitUsage, "no dump has users"},
		commandCase{"slurm --kill-on-bad-exit", 0, "kill-on-bad-exit no-requeue$"},
	)
}

func TestRulesOfPartitions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startRealCluster(t)
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte("site:\n  partitions:\n    - {name: gpu, selector: gpu, memory_per_cpu: 1Gi, milli_cpu: 1000}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	runCases(t,
		commandCase{"partition put gpu --nodes-with gpu --allow-groups a,b --max-memory-per-node 2Gi --submit-hosts l[1-2]", 0, "allow-groups=a,b submit-hosts=l1,l2 max-memory-per-node=2Gi$"},
		commandCase{"partition put gpu --nodes-with gpu", 0, "allow-groups=a,b"},
		commandCase{"partition set gpu --hidden --max-memory-per-node 0 --submit-hosts=", 0, "allow-groups=a,b hidden$"},
		commandCase{"partition set gpu --qos absent", clibase.ExitNotFound, `QOS "absent" not found`},
		commandCase{"partition set gpu --deny-qos absent", clibase.ExitNotFound, `QOS "absent" not found`},
		commandCase{"cluster apply " + file, 0, "applied 1 change"},
		commandCase{"partition list", 0, "5m0s false -$"},
	)
}
