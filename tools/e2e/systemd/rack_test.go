//go:build cluster

package systemd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
)

// head is the head node in docs/jobs/from-slurm.md. It is the control node, submit host and boot server.
const head = "n1"

// headSoftware is a script that installs the Slurm commands, iPXE and the image on the head node.
const headSoftware = `cp $BIN/runink-job $BIN/runink-sbatch bin; $BIN/../tools/packages/slurm-links.sh slurm ../bin
	cp -rL /usr/lib/ipxe $BIN/../build/metal .; chmod -R a+rX .`

// emulationEnv raises the timeouts of Dask's workers to suit emulated machines.
const emulationEnv = "export DASK_JOBQUEUE__SLURM__DEATH_TIMEOUT=900 DASK_DISTRIBUTED__COMM__TIMEOUTS__CONNECT=900 OMPI_MCA_mpi_yield_when_idle=1\n"

// TestSlurmMigrationGuide follows docs/jobs/from-slurm.md. A Debian host bootstraps a cluster and boots two diskless
// machines from the network. A user then runs a job array, an MPI job, a Dask cluster and a Jupyter kernel on them.
// Finally, the machines become a GPU partition.
//
//test:covers controlplane/services/jobs controlplane/services/systems agent netpol image init internal/node/netboot docs/jobs/from-slurm.md docs/jobs/gpu-site.md examples/gpu-site
func TestSlurmMigrationGuide(t *testing.T) {
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("micromamba is not installed; it is needed to install the clients from conda-forge")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	line, nfs := pageLines(t, "from-slurm.md"), servers.StartNFS(t)
	s := newSite(ctx, t, 3<<29, headSoftware, head)
	address, err := s.Expose(nfs.Address)
	_, port, splitErr := net.SplitHostPort(address)
	system, home := filepath.Join(s.dir, "system"), filepath.Join(nfs.Dir, "ada")
	must(errors.Join(err, splitErr, os.Mkdir(home, 0o755), os.Chown(home, 2001, 2000), smallsystem.Make(ctx, system)))
	must(run(ctx, "tar", "-cf", system+".tar", "-C", system, "."))
	must(installClients(ctx, line("micromamba create .*"), home))
	gateway := s.Addr(head).As4()
	gateway[3] = 1
	filer := net.IP(gateway[:]).String()

	// Set up what the page assumes: name resolution, users, home directories and installed software.
	s.sh.awaitBoot(ctx, t)
	s.sh.run(ctx, t, "echo nameserver "+filer+" >/etc/resolv.conf; hostname "+head+`; groupadd -g 2000 analytics; useradd -M -u 2001 -g 2000 -G analytics ada
		mkdir /usr/lib/runink; ln -s /usr/local/slurm /usr/lib/runink; ln -s /usr/local/ipxe /usr/lib; ln -s /usr/local/metal /srv
		until mount -t nfs4 -o vers=4.1,addr=`+filer+",port="+port+" "+filer+":/data /home; do sleep 0.5; done")

	replacer := strings.NewReplacer("10.0.0.11", s.Addr(head).String(), "filer:/home", qemu.HostName+":/data --nfs-options port="+port)
	asRoot := func(script, want string) string {
		t.Helper()
		began := time.Now()
		out := s.sh.run(ctx, t, "export HOME=/root; set -e; "+replacer.Replace(script))
		found := regexp.MustCompile(want).FindStringIndex(out)
		if found == nil {
			t.Fatalf("%s\noutput does not match %q:\n%s", script, want, out)
		}
		t.Logf("%5.1f s %s", time.Since(began).Seconds(), script)
		return out[found[0]:found[1]]
	}
	asAda := func(script, want string) {
		t.Helper()
		const login = "HOME=/home/ada USER=ada timeout 480 setpriv --reuid ada --regid 2000 --clear-groups bash -e <<'END'\ncd\n"
		began := time.Now()
		status, out := s.sh.try(ctx, t, login+emulationEnv+line("export PATH=/usr.*")+"\n"+line("export PATH=~.*")+"\n{\n"+script+"\n} </dev/null\nEND")
		if status != 0 || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("exit status %d; want 0 and output that matches %q\n%s", status, want, out)
		}
		t.Logf("%5.1f s %s", time.Since(began).Seconds(), script)
	}

	joinLine := asRoot(fmt.Sprint(line("runink cluster init .*"), " --timescale ", s.Accel.TimeScale), `runink join .*`)
	asRoot(asRoot(joinLine, `runink cluster bootstrap .*`), `lab`)
	asRoot("runink join", `node n1 is ready`)
	asRoot("systemctl restart systemd-networkd; /lib/systemd/systemd-networkd-wait-online --interface eth0", "") // The guest has no D-Bus.

	// Packing a root file system takes minutes on an emulated machine, so the test host does it with the operator's
	// configuration.
	files := asRoot("tar -czC ~/.config/runink . | base64 -w0", ".+")
	must(run(ctx, "sh", "-c", `mkdir -p "$1" && echo "$2" | base64 -d | tar -xzC "$1"`, "sh", filepath.Dir(s.CLI.Config), files))
	s.CLI.Env = []string{"RUNINK_ADDRESS=" + s.API(head)}
	s.operate(ctx, t, strings.NewReplacer("runink ", "", "debian.tar", system+".tar").Replace(line("runink system put .*")))
	asRoot(line("runink (?:node label n1|partition|mount|herd|user sync) .*"), "put user ada")

	asRoot(line("systemd-run .*"), "")
	for _, name := range []string{"n2", "n3"} {
		var mac string
		must(s.Machine(name).Configure(func(cfg *qemu.MachineConfig) {
			cfg.Kernel, cfg.Initrd, cfg.Cmdline, cfg.Disks = "", "", "", nil
			cfg.Firmware, cfg.NetBoot, cfg.SSE4, mac = qemu.BIOS, true, true, cfg.MAC.String()
		}))
		asRoot(regexp.MustCompile(`52:\S+`).ReplaceAllString(line("runink node admit .* "+name+" .*"), mac), "")
	}
	_, err = s.AwaitLine(ctx, head, 0, `serving machines on`)
	must(err)
	var boots errgroup.Group
	for _, name := range []string{"n2", "n3"} {
		boots.Go(func() error { return bootFromNetwork(ctx, s.Machine(name)) })
	}
	must(boots.Wait())
	asRoot(line("runink node label n[23] .*"), "")

	asAda(line("sbatch .*hello.out.*")+"\n"+line("cat hello.out")+"\n"+line("sinfo .*"), `hello from n[23]\nNODELIST CPUS MEMORY GRES\nn2 2 \d+ \(null\)\nn3 2 \d+ \(null\)$`)
	asAda(line("sbatch .*--array .*")+"\ncat sweep/*.out | sort -u | wc -l", `\n8$`)
	asAda(line("sbatch .*mpi.out .*")+"\n"+line("sort mpi.out"), `(?s)process 0 of 2 on n2.*process 1 of 2 on n3`)
	asAda("cat >total.py <<'PY'\n"+line(`from dask.*|with SLURM.*|    (?:cluster|client|print).*`)+"\nPY\n"+line("python total.py"), `(?m)^499500$`)
	// Retry, because the Jupyter client gives up if a kernel's heartbeat takes a second. Under emulation, heartbeats
	// are that slow while the kernel starts.
	asAda(line("sbatch .*ipykernel.*")+"\n"+`until ls >/dev/null; grep -qs '}' kernel.json; do sleep 1; done
		echo 'import socket; print(socket.gethostname())' >cell.py
		`+line("sed .*")+"\nuntil "+line("jupyter run .*")+"; do squeue -h --me | grep -q .; done; scancel --me", `(?m)^n3$`)

	s.followGPUGuide(ctx, t, home, asRoot, asAda)
}

// bootFromNetwork boots the machine and returns once it is a ready node. The firmware gives up after a few seconds,
// which may be too soon for a busy server, so the machine is reset whenever the firmware gives up.
func bootFromNetwork(ctx context.Context, m *qemu.Machine) error {
	mark, err := m.PowerOn(ctx)
	for err == nil {
		var found []string
		if _, found, err = m.Console.Wait(ctx, mark, regexp.MustCompile(`(status agent: ready)|No bootable device`)); err != nil || found[1] != "" {
			break
		}
		mark = m.Console.Mark()
		err = m.Reset(ctx)
	}
	return err
}

// installClients runs the page's install command on the test host, because guests cannot reach a registry, and
// copies the result to ada's home directory. The packages are cached for later runs.
func installClients(ctx context.Context, line, home string) error {
	dir, err := filepath.Abs(filepath.Join(root, "build", "cache", fmt.Sprintf("clients-%.8x", sha256.Sum256([]byte(line)))))
	if err != nil {
		return err
	}
	if _, err = os.Stat(dir + ".done"); errors.Is(err, fs.ErrNotExist) {
		args := strings.Fields(strings.Replace(line, "~/env", dir+" --relocate-prefix /home/ada/env", 1))
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", line, err, out)
		}
		// Precompile the modules. Otherwise, the emulated machines would compile every imported module on each
		// start.
		if err := run(ctx, dir+"/bin/python", "-m", "compileall", "-qq", "-j0", "-x", "/tests?/", dir+"/lib/python3.12"); err != nil {
			return err
		}
		err = os.WriteFile(dir+".done", nil, 0o644)
	}
	if err != nil {
		return err
	}
	return run(ctx, "cp", "-a", dir, filepath.Join(home, "env"))
}
