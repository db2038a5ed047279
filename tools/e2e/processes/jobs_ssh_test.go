//go:build cluster

package processes

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// OpenSSH's client refuses to run under a uid that the host does not list. It therefore runs as root, and only the
// proxy runs as the user $AS.
const sshConfig = `ProxyCommand setpriv --reuid $AS --regid 2000 --clear-groups ./runink ssh-proxy %h
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
LogLevel ERROR
IdentityFile none
`

//test:covers agent/jobinit agent/job cmd/runink internal/slurm/jobcall
func TestSSHIntoAJob(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.mustRun("user", "put", "bob", "--uid", "2002", "--gid", fmt.Sprint(jobGID), "--herds", "lab")
	dir := s.root + "/private"
	if err := os.WriteFile(dir+"/config", []byte(sshConfig), 0o600); err != nil {
		t.Fatal(err)
	}
	s.shell(t)(`sbatch -Q -p all -w n3,n4 --mem 200M --wrap 'cd /tmp; python3 -m http.server -b 127.0.0.1 8123'; await 'squeue -ht R | grep .'`, "")
	const setup = `[ -e runink ] || cp "$RUNINK" runink; id=$(squeue -ho %i); job=job-$id; ssh="ssh -F config"; `
	for _, c := range []struct{ name, script, want string }{
		{"command", `$ssh $job 'hostname; id -un; exit 3'; echo $?; $ssh $job.n4 'hostname; srun hostname | sort'`, "n3 ada 3 n4 n3 n4"},
		{"terminal", `$ssh -tt $job 'test -t 0 && echo yes >/dev/tty'`, "yes"},
		{"scp", `head -c 3M /dev/urandom >data; scp -F config data $job:/tmp/ && scp -F config $job:/tmp/data copy && cmp data copy`, ""},
		{"port forwarding", `$ssh -fNM -S control -L 8124:localhost:8123 -D 8125 -R 8126:localhost:8124 $job >log 2>&1
			until curl -so copy localhost:8124/data; do sleep 0.1; done; cmp data copy
			curl -s --socks5-hostname localhost:8125 localhost:8123/data | cmp - data
			$ssh $job curl -s localhost:8126/data | cmp - data; $ssh -qS control -O exit $job`, ""},
		{"a daemon outlives its connection", `pid=$($ssh $job 'nohup sleep 999 >/dev/null 2>&1 & echo $!'); $ssh $job cat /proc/$pid/comm`, "sleep"},
		// env resets SIGHUP, which the client would ignore if the tests run under nohup.
		{"nohup survives a killed client", `for signal in HUP TERM KILL; do rm -f pids
			setsid env --default-signal=HUP $ssh -tt $job 'nohup sh -c "echo \$\$ $$ . >/dev/tty; exec sleep 999" >/dev/null 2>&1 & wait' >pids 2>log & client=$!; disown
			until [ -s pids ]; do sleep 0.1; done; read pid shell rest <pids; kill -$signal -- -$client
			$ssh $job "while [ -e /proc/$shell ]; do sleep 0.1; done; cat /proc/$pid/comm"; done`, "sleep sleep sleep"},
		{"another user", `AS=2002 $ssh $job echo entered 2>log; echo $?; grep -c 'belongs to ada' log`, "255 1"},
		{"a suspended job defers steps and connections", `srun="setpriv --reuid $AS --regid 2000 --clear-groups srun --jobid $id --overlap -N1 -D /tmp"
			scontrol suspend $id; until timeout --foreground -k 1 5 $srun -I true 2>&1 | grep -q 'is suspended'; do :; done
			$ssh $job echo ssh 2>log1 >out1 & $srun echo srun 2>log2 >out2 &
			until grep -qs 'is suspended' log1 && grep -qs 'is suspended' log2; do sleep 0.1; done; scontrol resume $id; wait; cat out1 out2`, "ssh srun"},
		{"the job ends", `$ssh $job 'echo up; sleep 999' 2>log | { read line; scancel $id; cat; echo $line; }`, "up"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd := s.host.Shell(ctx, 0, 0, dir, setup+c.script)
			cmd.Env = []string{"PATH=" + s.root + "/software/bin:/usr/bin:/bin", "HOME=" + dir, "RUNINK=" + s.c.CLI.Bin, fmt.Sprint("AS=", jobUID)}
			cmd.WaitDelay = time.Second
			if out, err := cmd.CombinedOutput(); err != nil || strings.Join(strings.Fields(string(out)), " ") != c.want {
				t.Errorf("got %.2000s (%v), want %s", out, err, c.want)
			}
		})
	}
}
