//go:build cluster

package processes

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/runink/runink/tools/testcluster/namespaces"
)

// countSignals creates the task script "count", which records each SIGTERM and SIGUSR1 in a file named after its
// rank. It exits one second after SIGTERM, which leaves time for a duplicate signal to arrive.
const countSignals = `cat >count <<'END'
#!/usr/bin/python3
import os, signal
rank, wanted = os.environ["SLURM_PROCID"], {signal.SIGTERM, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
open("up." + rank, "w").close()
timeout = 999
while got := signal.sigtimedwait(wanted, timeout):
    with open("got." + rank, "a") as f: print(signal.Signals(got.si_signo).name, file=f)
    if got.si_signo == signal.SIGTERM: timeout = 1
END
chmod +x count; `

// onTerminal defines a shell function that runs its arguments on a terminal with 30 rows and 100 columns, and
// forwards its standard input to that terminal.
const onTerminal = `on_terminal() { python3 -c '
import os, pty, sys
sys.exit(os.waitstatus_to_exitcode(pty.spawn(["sh", "-c", "stty rows 30 cols 100; exec \"$@\"", "sh"] + sys.argv[1:])))' "$@"; }; `

// jobEnded waits until the job whose ID is in the file "id" has finished, and prints its state and exit code.
const jobEnded = `await 'sacct -nXP -o end -j $(cat id) | grep T'; sacct -nXP -o state,exitcode -j $(cat id); `

//test:covers controlplane/services/jobs agent/jobinit internal/slurm internal/slurm/jobcall internal/slurm/job agent slice
//test:covers netpol
func TestJobSteps(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.testOneNode(t)
	s.testSeveralNodes(t)
	s.testOutsideJob(t)
	s.testRuninkCommands(t)
	t.Run("a job follows its herd's egress allow-list", s.testEgress)
}

// ringTest runs Debian's NetPIPE, which sends messages between two MPI tasks and checks their content.
const ringTest = `NPmpich2 -i -u 100000 -n 2 -o np.out 2>&1 | grep -c 'Integrity check passed'`

func (s *jobSite) testOneNode(t *testing.T) {
	t.Run("MPI on one node", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -n2 --mem 256M -o out --wrap "srun `+ringTest+`; mpirun.mpich `+ringTest+`"; cat out`, `\d\d\n\d\d`)
	})
	t.Run("tasks inherit the script's environment", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -o out --wrap 'mkdir sub; cd sub; umask 077; ulimit -Ss 4096; export A=b; srun sh -c "umask; ulimit -s; echo \$A \${PWD##*/}"'; cat out`, `0077\n4096\nb sub`)
	})
}

func (s *jobSite) testSeveralNodes(t *testing.T) {
	t.Run("variables and ranks on several nodes", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -p all -N3 --ntasks-per-node 2 -o out <<'END'
#!/bin/bash
echo $SLURM_JOB_NODELIST $SLURM_JOB_NUM_NODES $SLURM_NTASKS $SLURM_TASKS_PER_NODE $SLURM_JOB_CPUS_PER_NODE
srun -l uname -n | sort | xargs
echo in | srun -N2 -n2 -r1 sh -c 'read x; echo $x $SLURMD_NODENAME; exit $((SLURM_PROCID + 4))' 2>/dev/null | sort; echo ${PIPESTATUS[1]}
srun -n1 -w n4 srun -n1 -w n3 uname -n
END
			cat out`, `n\[2-4\] 3 6 2\(x3\) 2\(x3\)\n0: n2 1: n2 2: n3 3: n3 4: n4 5: n4\nin n3\nin n4\n5\nn3`)
	})
	t.Run("tasks know the address of the first node", func(t *testing.T) {
		s.shell(t)(`for n in 1 2; do srun -Q -p all -N$n sh -c 'getent hosts $(scontrol show hostnames | head -1) | grep -c "^$SLURM_LAUNCH_NODE_IPADDR\s"'; done`, `1\n1\n1`)
	})
	t.Run("tasks reach each other by name and IPv4", func(t *testing.T) {
		s.shell(t)(`cat >meet <<'END'
import os, socket, time
if os.environ["SLURM_PROCID"] == "0":
    peer, (address, _) = socket.create_server(("0.0.0.0", 29500)).accept()
    print(address, len(peer.makefile("rb").read()))
else:
    while (peer := socket.socket(socket.AF_INET)).connect_ex(("n3", 29500)): time.sleep(0.05)
    peer.sendall(bytes(3000000))
END
			sbatch -QW -p all -w n[3-4] -N2 -o out --wrap 'srun python3 meet'; cat out`, `24[4-7][.0-9]+ 3000000`)
	})
	t.Run("MPI on two nodes", func(t *testing.T) {
		// MPICH 4.0 with UCX over TCP can hang in MPI_Finalize under any launcher, so the test cancels the job after
		// the last message.
		s.shell(t)(`for start in srun mpirun.mpich; do sbatch --parsable -p all -N2 -n2 --mem 256M -o $start --wrap "$start NPmpich2 -i -u 100000 -n 2 -o np.out" >id
			await "grep '98305 bytes.*passed' $start"; scancel $(cat id); grep -c 'Integrity check passed' $start; done`, `30\n30`)
	})
	t.Run("Open MPI on one node and on two", func(t *testing.T) {
		s.shell(t)(`for nodes in 1 2; do sbatch -QW -p all -N$nodes -n2 --mem 256M -o out --wrap 'mpirun.openmpi --mca mpi_yield_when_idle 1 NPopenmpi -i -u 100000 -n 2 -o np.out'
			echo $? $(grep -c 'Integrity check passed' out) $(grep -c errno out); done`, `0 30 0\n0 30 0`)
	})
	t.Run("scancel targets a single step", func(t *testing.T) {
		s.shell(t)(countSignals+`sbatch --parsable -p all -N2 -w n2 -o out --wrap 'srun ./count 2>/dev/null; echo $?; getent ahostsv4 n2 | cut -d" " -f1 | sort -u' >id; await 'ls up.0 up.1'
			scancel -s USR1 $(cat id).0; await 'ls got.0 got.1'; scancel $(cat id).1 2>&1 | grep -c 'not running'; scancel $(cat id).0; `+jobEnded+`cat out`, `1\nCOMPLETED\|0:0\n137\n24[4-7][.0-9]+`)
	})
	t.Run("each signal arrives once", func(t *testing.T) {
		s.shell(t)(countSignals+`sbatch --parsable -p all -N3 --wrap 'srun ./count' >id; await 'ls up.0 up.1 up.2'
			scancel -s USR1 $(cat id); await 'ls got.0 got.1 got.2'; scancel $(cat id); `+jobEnded+`cat got.* | xargs`, `CANCELLED.*\n(SIGUSR1 SIGTERM ?){3}`)
	})
	t.Run("tasks are killed when their srun dies", func(t *testing.T) {
		s.shell(t)(`sbatch -QW -p all -N2 -o out --wrap 'srun sh -c "touch up.\$SLURM_PROCID; exec sleep 999" & until ls up.0 up.1 >/dev/null 2>&1; do sleep 0.1; done
			kill -9 $!; srun -Q sh -c "cat /proc/*/comm 2>/dev/null | grep -c sleep; true"'; cat out`, `0\n0`)
	})
}

func (s *jobSite) testOutsideJob(t *testing.T) {
	t.Run("srun outside a job", func(t *testing.T) {
		s.shell(t)(`echo in | srun -Q -p all -N2 -w n[3-4] -l sh -c 'read x; echo $x $(uname -n); echo $SLURM_JOB_ID >id; exit 3' 2>/dev/null | sort; echo ${PIPESTATUS[1]}; `+
			jobEnded+`sacct -nP -o jobname -j $(cat id); ls`, `0: in n3\n1: in n4\n3\nFAILED\|3:0\nsh\nsh\nid`)
	})
	t.Run("srun with a terminal", func(t *testing.T) {
		s.shell(t)(onTerminal+`{ echo 'stty size >size; tty >tty; touch up; sleep 999'; await 'ls up'; until test -e after; do printf '\003'; sleep 0.2; echo 'touch after'; sleep 0.2; done; echo 'exit 6'; } |
			on_terminal srun -Q --pty bash --norc >screen; echo $?; cat size tty; grep -c 'no job control' screen; true`, `6\n30 100\n/dev/pts/0\n0`)
	})
	t.Run("salloc", func(t *testing.T) {
		s.shell(t)(`salloc -p all -N2 -w n[3-4] sh -c 'echo $SLURM_JOB_ID >id; echo $SLURM_JOB_NODELIST; srun uname -n | sort' 2>err; grep -v 'ending\|queued\|has been' err; `+jobEnded,
			`n\[3-4\]\nn3\nn4\nsalloc: Granted job allocation \d+\nsalloc: Relinquishing job allocation \d+\nCOMPLETED\|0:0`)
	})
	t.Run("a signal cancels a pending allocation", func(t *testing.T) {
		s.shell(t)(`salloc -H touch ran 2>err & await 'grep queued err'; grep -om1 '[0-9]*$' err >id; kill $!; wait $!; echo $?; cat err; `+jobEnded+`salloc -QH -I true; ls`,
			`1\nsalloc: Pending job allocation \d+\nsalloc: job \d+ queued and waiting for resources\n.*has been revoked.*\nCANCELLED.*\n.*Requested nodes are busy\nerr\nid`)
	})
	t.Run("an allocation and its step survive restarts of both agents", func(t *testing.T) {
		sh := s.shell(t)
		sh(`numbers() { seq 300000; touch half; for ((i = 300001; ; i++)); do test -e go && break; echo $i; done; seq $i $((i + 300000)); }
			{ numbers | tee in | salloc -Q -p all -w n3 sh -c 'echo $SLURM_JOB_ID >id; srun cat' >out; echo $? >code; } >log 2>&1 & await 'ls half'`, "")
		for _, n := range s.hosts[:2] {
			if err := errors.Join(n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent)); err != nil {
				t.Fatal(err)
			}
			sh(`size=$(stat -c %s out); await 'test -e code || test $(stat -c %s out) -gt $((size + 200000))'`, "")
		}
		sh(`touch go; await 'grep . code'; cat code; cmp in out; grep -v notice log; `+jobEnded, `0\nCOMPLETED\|0:0`)
	})
	t.Run("a step and an allocation end when their clients exit", func(t *testing.T) {
		s.shell(t)(`salloc -Q sh -c 'echo $SLURM_JOB_ID >id; until test -e go; do sleep 0.1; done' >log 2>&1 & holder=$!; disown; await 'grep . id'
			srun --jobid $(cat id) yes | head -1; srun -Q --jobid $(cat id) uname -n; kill -9 $holder; `+jobEnded+`touch go; cat log`, `y\nn2\nFAILED\|0:1`)
	})
	t.Run("srun reports a cancellation", func(t *testing.T) {
		s.shell(t)(countSignals+`srun -Q -J doomed ./count 2>err & await 'ls up.0'; scancel -n doomed; wait $!; cat err got.0`, `srun: error: \*\*\* JOB \d+ ON n2 CANCELLED AT .*\nSIGTERM`)
	})
}

func (s *jobSite) testRuninkCommands(t *testing.T) {
	if out, err := exec.Command("install", string(s.host.Program), s.root+"/software/bin/runink").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Run("runink run", func(t *testing.T) {
		s.shell(t)(`runink run --partition all --nodes 2 --cpus 2 --mem 128Mi --time 10m -e A=b --wait -- sh -c 'echo $A $SLURM_CPUS_ON_NODE $SLURM_MEM_PER_NODE' 2>&1 | grep -v 'is waiting in the queue'
			runink run --wait -- sh -c 'exit 5' 2>/dev/null; echo $?; runink run --wait -- ./absent 2>&1 | grep -c 'absent cannot start'`, `b 2 128\nb 2 128\n5\n1`)
	})
	t.Run("runink exec and attach", func(t *testing.T) {
		sh := s.shell(t)
		sh(onTerminal+`runink run --tty -e A=b -- bash --norc >id 2>/dev/null
			{ echo 'echo first >/tmp/note; echo $((6*7)); touch up'; await 'ls up'; printf '\035'; } | on_terminal runink attach $(cat id) | grep -c 'is still active'
			echo in | runink exec $(cat id) -- sh -c 'cat /tmp/note -; echo $A; exit 4'; echo $?
			on_terminal runink exec $(cat id) -- sh -c 'stty size >size' >/dev/null; cat size`, `1\nfirst\nin\nb\n4\n30 100`)
		s.mustRun("user", "put", "bob", "--uid", "2002", "--gid", "2000", "--herds", "lab")
		const intrude = `runink exec $(squeue -ho %A -n bash) -- true`
		bob := s.host.Shell(t.Context(), 2002, jobGID, s.root, "S=$PWD/software; PATH=$S/bin:$PATH; "+intrude)
		if out, err := bob.CombinedOutput(); err == nil || !strings.Contains(string(out), "belongs to ada") {
			t.Errorf("exec by another user was not rejected: %v\n%s", err, out)
		}
		sh(`echo 'exit 7' | runink attach $(cat id) >screen; echo $?; grep -c 42 screen; runink exec x -- true 2>&1 | grep -c 'invalid job ID'`, `7\n1\n1`)
		log := s.mustRun("audit", "--action", "jobs.enter")
		if !strings.Contains(log, "purpose=step") || !strings.Contains(log, "purpose=attach") || !strings.Contains(log, "ada") || strings.Contains(log, "bob") {
			t.Errorf("unexpected audit log for jobs.enter:\n%s", log)
		}
	})
	t.Run("runink run with a linked login", func(t *testing.T) {
		run := []string{"run", "--wait", "--chdir", s.root + "/home", "--log", "/dev/null", "--", "sh", "-c", `test $(id -u) = 2001 -a -z "$RUNINK_NETCLUSTER"`}
		_, err := s.c.Run(t.Context(), run...)
		_, login, named := strings.Cut(fmt.Sprint(err), "--logins ")
		if !named {
			t.Fatalf("run by an operator without a linked user was not rejected: %v", err)
		}
		s.mustRun("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--groups", "3000", "--herds", "lab", "--logins", strings.Fields(login)[0])
		s.mustRun(run...)
	})
}

// testEgress starts servers outside the cluster, which the nodes resolve as licences.test, and checks that a job can
// reach only the allowed one.
func (s *jobSite) testEgress(t *testing.T) {
	listen := func() string {
		l, err := net.Listen("tcp", namespaces.Operator+":0")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "served\n") })}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })
		return fmt.Sprint("licences.test:", l.Addr().(*net.TCPAddr).Port)
	}
	open, closed, hosts := listen(), listen(), filepath.Join(s.root, "hosts")
	if err := os.WriteFile(hosts, []byte(namespaces.Operator+" licences.test\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := s.host.Shell(t.Context(), 0, 0, s.root, "mount --bind hosts /etc/hosts").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.mustRun("herd", "egress", "allow", "lab", open)
	sh := s.shell(t)
	sh(fmt.Sprintf(`sbatch --parsable -o out --wrap 'curl -sS http://%s; touch up; until test -e go; do sleep 0.1; done
		curl -sS --proxytunnel http://%[1]s; curl -sS --noproxy "*" http://%[1]s; curl -s -o /dev/null -w "%%{http_code}" http://%s' >id; await 'ls up'`, open, closed), "")
	s.restartAgent(t)
	sh(`touch go; `+jobEnded+`cat out`, `COMPLETED\|0:0\n(served\n){3}runink: error: .*runink herd egress allow lab `+closed+`\n403`)
}

// TestJobsUnderFaults has to wait for a lease to expire and for Slurm's KillWait period, so it runs its scenarios
// concurrently.
//
//test:covers controlplane/services/jobs agent/jobinit internal/slurm internal/slurm/jobcall internal/slurm/job agent
//test:covers controlplane/runs slice/keeper
func TestJobsUnderFaults(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.shortenOutageTimeouts()
	ignoresSignals, multiNode, noRequeue, array := s.shell(t), s.shell(t), s.shell(t), s.shell(t)
	const hold = `touch up.$SLURMD_NODENAME.${SLURM_RESTART_COUNT:-0}; test -n "$SLURM_RESTART_COUNT" || sleep 999`
	ignoresSignals(`echo 'trap "" TERM INT HUP; exec 9>lock.$SLURMD_NODENAME; flock 9; touch up.$SLURMD_NODENAME; sleep 999' >deaf
		sbatch --parsable -p all -w n[2-3] -N2 --wrap 'trap "" TERM; srun sh deaf' >id; await 'ls up.n2 up.n3'; scancel $(cat id)`, "")
	s.mustRun("node", "drain", "n3", "--reason", "the next jobs go elsewhere")
	multiNode(`echo '`+hold+`' >hold; sbatch --parsable -p all -N2 --wrap 'srun sh hold' >id; await 'ls up.n2.0 up.n4.0'`, "")
	noRequeue(`echo '`+hold+`' >hold; sbatch --parsable --no-requeue -p all -N2 --wrap 'srun sh hold' >id; await 'ls up.n2.0 up.n4.0'`, "")
	s.mustRun("node", "drain", "n2", "--reason", "the array goes elsewhere")
	array(`sbatch --parsable -p all -a 1-6%2 --wrap 'touch up.$SLURM_ARRAY_TASK_ID; test $SLURMD_NODENAME != n4 || sleep 999
		echo $SLURM_ARRAY_TASK_ID:${SLURM_RESTART_COUNT:-0} >>done' >id; await 'ls up.1 up.2'`, "")
	s.mustRun("node", "resume", "n2")
	s.mustRun("node", "resume", "n3")
	lost := s.hosts[2]
	if err := lost.Plug(false); err != nil {
		t.Fatal(err)
	}
	if err := lost.Signal(namespaces.Keeper, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Run("a multi-node job restarts without its lost node", func(*testing.T) {
		multiNode(jobEnded+`ls up.*.1`, `COMPLETED\|0:0\nup.n2.1\nup.n3.1`)
	})
	t.Run("a job with --no-requeue fails when its node is lost", func(*testing.T) { noRequeue(jobEnded, `NODE_FAIL.*`) })
	t.Run("each array element completes exactly once", func(*testing.T) {
		array(`await '! squeue -hj $(cat id) | grep .'; sort done | xargs; sacct -nXP -o state -j $(cat id) | uniq -c | xargs`, `1:1 2:1 3:0 4:0 5:0 6:0\n6 COMPLETED`)
	})
	t.Run("tasks that ignore signals are killed on all nodes", func(*testing.T) {
		ignoresSignals(jobEnded+`flock -n lock.n2 flock -n lock.n3 echo dead`, `CANCELLED.*\ndead`)
	})
}
