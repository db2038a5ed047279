//go:build cluster

package processes

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testcluster/namespaces"
)

// defineGet defines the shell function get, which fetches a page or prints curl's exit code. The code is 7 if the
// connection is refused, and 28 if a node's firewall drops it.
const defineGet = `get() { curl -s --connect-timeout 3 http://$1:$2/$3 || echo "failed with $?"; }; `

//test:covers agent netpol controlplane/services/jobs agent/jobinit slice/sandbox
func TestJobNetworking(t *testing.T) {
	s := newJobSite(t.Context(), t)
	usePartialPeerLists(t, s.c) // the other tests of jobs have complete lists
	s.mustRun("herd", "put", "other")
	s.mustRun("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--herds", "lab,other")
	s.mustRun("user", "put", "bob", "--uid", "2002", "--gid", fmt.Sprint(jobGID), "--herds", "lab")
	asBob := func(line string) string {
		out, err := s.host.Shell(t.Context(), 2002, jobGID, s.root+"/home", defineGet+"PATH="+s.root+"/software/bin:$PATH; "+line).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", line, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	const serve = `python3 -m http.server `
	t.Run("connections between the owner's processes", func(t *testing.T) {
		sh := s.shell(t)
		sh(defineGet+`echo hello >page; head -c 20M /dev/urandom >large; get n3 8899 page
			sbatch -Q -p all -w n3 --wrap 'ip route get 10.77.0.2 | grep -o "244[.0-9]*" >address; `+serve+`--bind $(hostname) 8899'
			sbatch -Q -w n2 --wrap '`+serve+`8898'
			await 'get n3 8899 page | grep hello'; await 'get n2 8898 page | grep hello'; get $(cat address) 8899 large | cmp - large; get n3 8897 page`,
			`failed with 28\nfailed with 28`)
		if out := asBob(`get n3 8899 page; get n2 8898 page`); out != "failed with 28\nfailed with 7" {
			t.Errorf("another user's requests printed:\n%s\nwant curl exit codes 28 and 7", out)
		}
		s.restartAgent(t)
		sh(defineGet+`await 'get n3 8899 page | grep hello'; await 'get n2 8898 page | grep hello'`, "")

		// A job can reach its owner's driver process and other jobs, and nothing else.
		sh(defineGet+`export -f get; `+serve+`8800 >/dev/null 2>&1 & echo $! >driver; await 'get n2 8800 page | grep hello'
			for where in '-w n4' '-w n2' '-N2 -w n2,n4'; do srun -Q -p all $where sh -c 'curl -s n2:8800/page; curl -s 10.77.0.2:8800/page' | sort | uniq -c; done
			srun -Q -p all -w n4 bash -c 'get $(cat address) 8899 page; get n2 8801 page; get n2 7463; get 10.77.0.1 7460'
			srun -Q -p all -w n4 -A other bash -c 'get $(cat address) 8899 page'`,
			`2 hello\n +2 hello\n +4 hello\nhello\n(failed with 7\n){3}failed with 7`)
		if out := asBob(`srun -Q -p all -w n4 curl -s 10.77.0.2:8800/page 2>/dev/null; echo $?`); out != "7" {
			t.Errorf("curl in another user's job exited with %s, want 7", out)
		}
		sh(`kill $(cat driver); scancel --me; await '[ -z "$(squeue -h)" ]'`, "")
	})

	l, err := net.Listen("tcp", namespaces.Operator+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "outside\n") }))
	for _, network := range []string{"open", "node"} {
		s.mustRun("partition", "put", network, "--nodes-with", "compute", "--network", network, "--cpu-share", "0.5", "--memory-per-cpu", "64Mi")
	}
	t.Run("open egress", func(t *testing.T) {
		s.shell(t)(`for p in all open; do srun -Q -p $p -w n3 sh -c 'curl -s `+l.Addr().String()+`; echo $?; curl -s 10.77.0.1:7460; echo $?'; done`, `7\n7\noutside\n0\n7`)
	})
	t.Run("node network", func(t *testing.T) {
		s.shell(t)(`sbatch --parsable -p node -N2 -w n[3-4] -o out --wrap 'srun hostname -i | sort; curl -s `+l.Addr().String()+`; echo $SLURM_CPUS_ON_NODE; `+serve+`8700 2>/dev/null' >id
			await 'curl -s 10.77.0.3:8700'; head -4 out; srun --jobid $(cat id) --overlap -N2 true; curl -s --http2-prior-knowledge 10.77.0.3:7466 || echo refused; scancel --me`,
			fmt.Sprintf(`10.77.0.3\n10.77.0.4\noutside\n%d\nrefused`, 2*runtime.NumCPU()))
	})
	if out := s.mustRun("partition", "list"); !strings.Contains(out, "egress,ports") {
		t.Errorf("partition list does not show what is unenforced:\n%s", out)
	}
}

//test:covers agent internal/slurm/job controlplane/services/jobs controlplane/scheduler agent/jobinit internal/slurm slice
func TestCPUBindingAndJobAdministration(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.mustRun("partition", "put", "whole", "--nodes-with", "node=n3", "--memory-per-cpu", "64Mi", "--user-namespaces")
	asRoot := func(line string) {
		if out, err := s.host.Shell(t.Context(), 0, 0, s.root+"/home", "set -e; PATH="+s.root+"/software/bin:$PATH; "+line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	t.Run("jobs and tasks have their own cores", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -p whole -a 1-2 -o %a.out --wrap 'grep Cpus_allowed_list /proc/self/status; nproc; until [ $(cat ?.out | wc -l) = 4 ]; do sleep 0.1; done'
			sort -u ?.out | wc -l; srun -Q -p whole -n2 grep Cpus_allowed_list /proc/self/status | sort -u | grep -vc '[-,]'
			srun -Q -p whole -n2 --cpu-bind=none nproc; sbatch -QW -p whole -n2 -o out --wrap 'srun -n1 nproc; srun -n1 --exact nproc'; cat out`, `3\n2\n2\n2\n2\n1`)
		s.shell(t)(`srun -Q -p all -n2 -N1 --gpus 2 --gpu-bind=map_gpu:1,0 -l sh -c 'echo $CUDA_VISIBLE_DEVICES' | sort`, `0: 1\n1: 0`)
	})
	t.Run("an explicit GPU binding overrides an implied binding", func(t *testing.T) {
		sh := s.shell(t)
		const show = ` -l printenv CUDA_VISIBLE_DEVICES | sort`
		sh(`srun -Q -n2 --gpus-per-task 1 --gpu-bind=none`+show, `0: 0,1\n1: 0,1`)
		sh(`srun -Q -n2 --gpus-per-task 1 --gpu-bind=map_gpu:1,0`+show, `0: 1\n1: 0`)
		sh(`salloc -Q -n2 -G2 --gpu-bind=map_gpu:1,0 srun`+show, `0: 1\n1: 0`)
		sh(`srun -Q -G2 --ntasks-per-gpu 2`+show, `0: 0\n1: 0\n2: 1\n3: 1`)
		sh(`sbatch -QW -G2 --ntasks-per-gpu 2 -o out --wrap 'srun`+show+`'; cat out`, `0: 0\n1: 0\n2: 1\n3: 1`)
	})
	t.Run("suspend and resume", func(t *testing.T) {
		sh := s.shell(t)
		sh(`sbatch --parsable -J paused -p all -N2 --wrap 'srun sh -c "touch up.\$SLURM_PROCID; until [ -e go ]; do sleep 0.1; done"' >id; await 'ls up.0 up.1'`, "")
		asRoot(`scontrol suspend $(squeue -hn paused -o %i)`)
		sh(`squeue -hj $(cat id) -o %T`, "SUSPENDED")
		asRoot(`scontrol resume $(squeue -hn paused -o %i)`)
		sh(`touch go; await 'sacct -nXj $(cat id) -o state | grep COMPLETED'`, "")
	})
	t.Run("user namespaces", func(t *testing.T) {
		s.shell(t)(`for p in all whole; do srun -Q -p $p sh -c 'unshare -Urm sh -c "mount -t tmpfs x /tmp && id -u"; unshare -Urn true; touch /usr/x; exit 0' 2>&1 | sed 's/.*: //'; done`,
			`Operation not permitted\nOperation not permitted\nRead-only file system\n0\nOperation not permitted\nRead-only file system`)
	})
	t.Run("Open MPI launched by srun", func(t *testing.T) {
		s.shell(t)(`export OMPI_MCA_mpi_yield_when_idle=1; for nodes in 1 2; do sbatch -QW -p all -N$nodes -n2 --mem 256M -o out --wrap 'srun NPopenmpi -i -u 1000 -n 2 -o np.out'
			grep -c 'Integrity check passed' out || cat out; done
			srun -Q -n2 --mem 256M sh -c '[ $SLURM_PROCID = 1 ] || exec NPopenmpi' 2>&1 | grep -c 'task 1 exited while other tasks are waiting'`, `\d\d\n\d\d\n1`)
	})
	t.Run("updating time limits and dependencies", func(t *testing.T) {
		sh := s.shell(t)
		sh(`sbatch --parsable -J long -t 1 --signal=B:USR1@90 --wrap 'trap : USR1; touch up; until [ -e go ]; do sleep 0.1; done' >id; await 'ls up'
			scontrol update JobId=$(cat id) TimeLimit=5 2>&1 | head -1; sbatch --parsable -H --wrap true >next; scontrol update JobId=$(cat next) Dependency=afterok:$(cat id)
			scontrol release $(cat next); squeue -ho %r -j $(cat next)`, `.*only an operator can raise.*\nDependency`)
		asRoot(`scontrol update JobId=$(squeue -hn long -o %i) TimeLimit=+10`)
		sh(`squeue -ho %l -j $(cat id); scontrol update JobId=$(cat next) Dependency=; await 'sacct -j $(cat next) | grep COMPLETED'
			sbatch --parsable -t 9 -a 1-2 --signal=B:USR1@130 --wrap 'trap "touch warned$SLURM_ARRAY_TASK_ID" USR1; touch up$SLURM_ARRAY_TASK_ID; while :; do sleep 0.1; done' >array
			await 'ls up1 up2'; scontrol update JobId=$(cat array)_2 TimeLimit=2; await 'ls warned2'; squeue -ho %l -j $(cat array) -S i; ls warned*; scancel --me`, `11:00\n9:00\n2:00\nwarned2`)
	})
	t.Run("root requeues a failed job and adds a dependency", func(t *testing.T) {
		sh := s.shell(t)
		sh(`sbatch --parsable -J twice --open-mode append -o out --wrap 'echo ${SLURM_RESTART_COUNT:-0}; [ $SLURM_TASK_PID = $$ ] && [ -e go ]' >id
			sbatch --parsable -J first --wrap 'srun sh -c "touch up; until [ -e go ]; do sleep 0.1; done"' >first; await 'ls up; sacct -j $(cat id) | grep FAILED'
			await 'squeue -hs | grep "[.]0"'; squeue -hs -j $(cat first) -o '%j %A'; scontrol -o show step $(cat first).0`, `batch 1\nsh 1\nStepId=\d+[.]0 .* State=RUNNING .*Name=sh`)
		asRoot(`id=$(squeue -ht all -n twice -o %i); scontrol requeuehold $id; scontrol update JobId=$id Dependency=afterok:$(squeue -hn first -o %i); scontrol release $id`)
		sh(`squeue -ho %r -j $(cat id); touch go; await 'sacct -j $(cat id) | grep COMPLETED'; cat out; sacct -DnXP -o state -j $(cat id)`, `Dependency\n0\n1\nREQUEUED\nCOMPLETED`)
		sh(`sbatch --parsable --wrap 'touch up${SLURM_RESTART_COUNT}x; [ -n "$SLURM_RESTART_COUNT" ] || sleep 999' >id; await 'ls upx'; scontrol requeuehold $(cat id)
			await 'squeue -ho %r -j $(cat id) | grep Held'; scontrol update JobId=$(cat id) Dependency=afterok:$(cat first); scontrol release $(cat id); await 'ls up1x'; echo again`, `again`)
	})
	t.Run("a completing job can be requeued only after it finishes", func(t *testing.T) {
		s.shell(t)(`id=$(sbatch --parsable --wrap 'trap "" TERM; touch up$SLURM_RESTART_COUNT; until [ -e go ]; do sleep 0.1; done'); await 'ls up'; scancel $id
			{ scontrol requeue $id; scontrol requeuehold $id; } 2>&1 | grep -c 'is completing'
			touch go; await "sacct -Xj $id | grep CANCELLED"; scontrol requeue $id; await 'ls up1'; echo again`, `2\nagain`)
	})
	t.Run("a finished attempt stays in the accounting after a requeue", func(t *testing.T) {
		sh := s.shell(t)
		const attempts = `; sacct -DnP -o state,exitcode -j $id; scancel $id`
		sh(`id=$(sbatch --parsable -W --wrap 'exit 3'); scontrol requeuehold $id`+attempts, `REQUEUED\|3:0\nFAILED\|3:0\nPENDING\|0:0`)
		sh(`id=$(sbatch --parsable -W -a 1-2 --wrap 'exit $((SLURM_ARRAY_TASK_ID - 1))')_1; scontrol requeuehold $id`+attempts,
			`REQUEUED\|0:0\nCOMPLETED\|0:0\nPENDING\|0:0`)
		sh(`id=$(sbatch --parsable -W --wrap '[ -n "$SLURM_RESTART_COUNT" ] || exit 4'); scontrol requeue $id; await "sacct -Xj $id | grep COMPLETED"`+attempts,
			`REQUEUED\|4:0\nFAILED\|4:0\nCOMPLETED\|0:0\nCOMPLETED\|0:0`)
	})
	t.Run("salloc --no-shell and scontrol write batch_script", func(t *testing.T) {
		s.shell(t)(`id=$(salloc --no-shell 2>&1 | sed -n 's/.*Granted job allocation //p'); srun --jobid $id echo step; scancel $id
			sbatch -QW -o out --wrap 'scontrol write batch_script $SLURM_JOB_ID copy'; tail -1 copy`, `step\nscontrol write batch_script .SLURM_JOB_ID copy`)
	})
	t.Run("a relative time limit requires equal limits on all elements", func(t *testing.T) {
		s.shell(t)(`sbatch --parsable -t 9 -a 1-2 --wrap 'touch up$SLURM_ARRAY_TASK_ID; sleep 999' >id; await 'ls up1 up2'; scontrol update JobId=$(cat id)_1 TimeLimit=5
			scontrol update JobId=$(cat id) TimeLimit=-1 2>&1 | head -1; squeue -ho %l -j $(cat id) -S i; scancel --me`, `.*have different time limits\n5:00\n9:00`)
	})
	t.Run("updating the size and start time of a pending job", func(t *testing.T) {
		s.shell(t)(`id=$(sbatch --parsable -b tomorrow -p all -n2 -o out --wrap 'echo $SLURM_JOB_NODELIST $SLURM_CPUS_PER_TASK $SLURM_MEM_PER_NODE; touch ran')
			scontrol update job=$id NumCPUs=3 2>&1 | head -1; scontrol update job=$id MinMemoryNode=900T 2>&1 | head -1
			scontrol update job=$id NumCPUs=6 NumNodes=2 MinMemoryNode=100 ExcNodeList=n2; squeue -hj $id -o '%C %D %r'
			scontrol update job=$id StartTime=now; await 'ls ran'; cat out`,
			`.*3 CPUs cannot be divided evenly among the job's 2 tasks\n.*MiB of memory\n6 2 BeginTime\nn\[[-,34]+\] 3 100`)
	})
	t.Run("a job matches a filter on any of its partitions", func(t *testing.T) {
		s.shell(t)(`sbatch -QH -p all,whole --wrap true; squeue -hp whole -o %P; scancel -p whole; squeue -hp all -t PD`, `all,whole`)
	})
	t.Run("more tasks than CPUs", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -p whole -O -n 99 -o out --wrap 'echo $SLURM_CPUS_ON_NODE $SLURM_NTASKS; srun -n3 nproc'; cat out; salloc -Q -p whole -O -n3 srun nproc`, `1 99(\n1){6}`)
	})
	t.Run("root lists all users and places a user hold", func(t *testing.T) {
		sh := s.shell(t)
		sh(`sbatch -Q -b tomorrow -J later --wrap true`, "")
		asRoot(`scontrol uhold $(squeue -hn later -o %i); sacctmgr -nP show assoc format=user,account | grep -x 'ada|lab'
			setpriv --reuid 2500 sshare -a | grep ada`)
		sh(`scontrol release $(squeue -hn later -o %i); squeue -hn later -o %r; scancel --me`, "BeginTime")
	})
	t.Run("a job starts in the partition that has capacity", func(t *testing.T) {
		s.shell(t)(`sbatch -Q -p whole --exclusive --wrap 'touch up; sleep 999'; await 'ls up'
			for more in -N1 -N2; do sbatch -QW -p whole,all $more -o out --wrap 'echo $SLURM_JOB_PARTITION'; cat out; done; sbatch -p all,typo --wrap true 2>&1 | head -1; scancel --me`,
			`all\nall\n.*partition "typo" not found`)
	})
	t.Run("login environment, sbcast and reports", func(t *testing.T) {
		if err := os.WriteFile(s.root+"/home/.profile", []byte("echo noise; export FROM_LOGIN=yes\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		s.mustRun("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--herds", "lab", "--home", s.root+"/home")
		s.shell(t)(`seq 200000 >data; LEFT=out sbatch --parsable -W -p all -N2 --export=NONE -o out --wrap 'echo $FROM_LOGIN$LEFT; sbcast data /tmp/; srun cmp data /tmp/data; sbcast data /tmp/data 2>/dev/null; echo $?' >id; cat out
			sacct --json -j $(cat id) | jq -c '.jobs[0] | [.state.current, .allocation_nodes, .steps[1].step.name]'; sinfo --json | jq '.nodes | length'
			sreport -nPt seconds cluster AccountUtilizationByUser end=now | cut -d'|' -f2,3; sdiag | grep -c '^Jobs'`, `sbatch: notice: unlike in Slurm, srun does not inherit --export.*\nyes\n1\n\["COMPLETED",2,"sbcast"\]\n3\nlab\|\nlab\|ada\n7`)
	})
	t.Run("mail", func(t *testing.T) {
		sh, box := s.shell(t), s.root+"/home/mail"
		sh(`sbatch -Q --mail-type=END --wrap true`, `.*notice: no email will be sent for this job, because no operator.*`)
		server := s.c.Nodes[0].Shell(t.Context(), 0, 0, "/", `exec python3 -u -W ignore -m smtpd -n -c DebuggingServer 127.0.0.1:2525 >`+box)
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { t.Log("mail server exited:", server.Wait()) })
		s.mustRun("notify", "mail-server", "127.0.0.1:2525", "--from", "runink@example.org", "--job-domains", "example.org")
		sh(`sbatch -Q --mail-type=END --mail-user=ada@example.com --wrap true; sbatch -QW -J one --mail-type=ALL --wrap 'exit 3' 2>/dev/null
			sbatch -QW -J many -a 1-3 --mail-type=END --wrap true; await 'grep Summary `+box+`'; await 'grep Failed `+box+`'
			grep -o "Name=.*[^']" `+box+` | sed 's/00:00:../T/' | sort; grep -c 'To: ada@example.org' `+box,
			`.*is not an address at example.org\nName=many Ended, COMPLETED\nName=one Began, Queued time T\nName=one Failed, Run time T, FAILED, ExitCode 3\n3`)
	})
	t.Run("per-user limits", func(t *testing.T) {
		sh := s.shell(t)
		sh(`await '[ -z "$(squeue -h)" ]'`, "")
		s.mustRun("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--herds", "lab", "--max-jobs", "1", "--max-submitted", "2", "--max-running", "cpu=2")
		sh(`sbatch -c3 --wrap true 2>&1 | head -1; scontrol update job=$(sbatch --parsable -H --wrap true) NumCPUs=3 2>&1 | head -1; scancel --me
			for i in 1 2 3; do sbatch -Q --wrap 'sleep 999' 2>&1 | head -1; done; await 'squeue -ho %r | grep AssocMaxJobsLimit'; scancel --me`,
			`(.*more cpu than user ada is allowed\n){2}.*AssocMaxSubmitJobLimit.*`)
	})
}
