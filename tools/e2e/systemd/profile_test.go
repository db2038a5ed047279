//go:build cluster

package systemd

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"
)

// profileSoftware is a script that installs the Slurm commands and Debian's automounter.
const profileSoftware = `cp $BIN/runink-job $BIN/runink-sbatch bin; $BIN/../tools/packages/slurm-links.sh slurm ../bin
	make -s -C $BIN/.. build/autofs; cp -a $BIN/../build/autofs autofs; mkdir automount-libraries
	cp -L $(LD_LIBRARY_PATH=$(echo autofs/usr/lib/*-gnu autofs/usr/lib/*/autofs | tr ' ' :) ldd autofs/usr/sbin/automount autofs/usr/lib/*/autofs/*.so |
		grep -o '=> [^ ]*/[^ ]*' | cut -c4- | grep -v '/lib[cm][.]' | sort -u) automount-libraries`

// startAutomounter mounts each directory of /srv/homes below /home on its first use.
const startAutomounter = `set -e; modprobe autofs4 || modprobe autofs
	ln -s /usr/local/autofs/usr/lib/*/autofs /usr/lib/$(uname -m)-linux-gnu/; cp /usr/local/autofs/usr/share/autofs/conffiles/autofs.conf /etc
	echo '/home file:/etc/auto.home' >/etc/auto.master; echo '* -fstype=bind :/srv/homes/&' >/etc/auto.home; echo 'automount: files' >>/etc/nsswitch.conf
	for name in ada first second; do install -d -o 2001 /srv/homes/$name; echo $name >/srv/homes/$name/name; done
	LD_LIBRARY_PATH=/usr/local/automount-libraries /usr/local/autofs/usr/sbin/automount /etc/auto.master >/dev/null 2>&1
	until grep -q ' /home autofs' /proc/mounts; do sleep 0.2; done
	mknod -m 666 /dev/cxi0 c 1 5; mknod -m 666 /dev/other c 1 5; mknod -m 666 /dev/cxi-disk b 7 0`

// A login node with cgroup v1 submits jobs to a host with a real automounter. The jobs of a partition with a host profile
// get the later mounts, ioctl calls, devices and sockets, and those of a strict partition do not.
//
//test:covers agent/job agent/submitonly.go slice/sandbox init/host cmd/runink/nodecmd docs/jobs/host-profile.md
func TestHostProfileAndLoginNode(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	s := newSite(ctx, t, 1<<30, profileSoftware, debian, legacyHost)
	worker, login := s.shells[debian], s.shells[legacyHost]
	worker.awaitBoot(ctx, t)
	login.awaitBoot(ctx, t)
	worker.run(ctx, t, startAutomounter)
	// The host has no D-Bus, so join cannot reload systemd-networkd.
	worker.run(ctx, t, s.joinCommand(ctx, t, debian)+" && systemctl restart systemd-networkd && /lib/systemd/systemd-networkd-wait-online --interface eth0")
	expect := func(got, want string) {
		t.Helper()
		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got\n%s\nwant %s", got, want)
		}
	}

	join := s.joinCommand(ctx, t, legacyHost)
	_, refusal := login.try(ctx, t, join)
	expect(refusal, `cgroup(.|\n)*for a login node, add --submit-only`)
	expect(login.run(ctx, t, join+" --submit-only"), `node n3 is ready`)
	expect(login.run(ctx, t, "runink join; runink doctor --for node"), `already installed(.|\n)*only submits jobs`)
	expect(login.run(ctx, t, "cd /etc/systemd/system; echo runink*"), `^runink-agent.service runink.slice$`)

	for _, line := range []string{
		"node label n3 submit-host=true", "herd put lab", "user put ada --uid 2001 --gid 2000 --herds lab", "mount put home --at /home",
		"partition put strict --nodes-with node=n2 --memory-per-cpu 128Mi",
		"partition put site --nodes-with node=n2 --memory-per-cpu 128Mi --devices /dev/cxi* --sockets /var/run/systemd/journal,/run/systemd/notify",
		"partition put missing --nodes-with node=n2 --memory-per-cpu 128Mi --devices /dev/hfi1_*",
	} {
		s.operate(ctx, t, line)
	}
	asAda := func(line string) string {
		t.Helper()
		_, out := login.try(ctx, t, "install -d -o 2001 /home/ada; cd /home/ada; PATH=/usr/local/slurm:$PATH setpriv --reuid 2001 --regid 2000 --clear-groups bash <<'END'\n"+line+"\nEND")
		return out
	}
	probe := func(partition, home string) string {
		const script = `cat /home/HOME/name; lsattr -d . >/dev/null && echo ioctl; echo /dev/cxi* /dev/oth*
			test -S /var/run/systemd/journal/socket && test -S /run/systemd/notify && echo sockets; ls /sys/class/net /sys/firmware`
		return asAda("srun -Q -p " + partition + " bash -c '" + strings.Replace(script, "HOME", home, 1) + "' 2>/dev/null </dev/null")
	}
	expect(probe("site", "first"), `^first\nioctl\n/dev/cxi0 /dev/oth\*\nsockets\n/sys/class/net:\n(\w+\n)?lo(\n\w+)?$`)
	expect(probe("strict", "second"), `^/dev/cxi\* /dev/oth\*\n/sys/class/net:`)
	expect(asAda(`id=$(sbatch --parsable -p missing --wrap true); until squeue -j $id | grep -qi held; do sleep 1; done; scontrol show job $id`), `no character device matches /dev/hfi1_\*`)

	login.run(ctx, t, "runink leave --purge")
	if leftovers := login.run(ctx, t, listLeftovers); leftovers != "" {
		t.Errorf("leave --purge left these on the login node:\n%s", leftovers)
	}
}
