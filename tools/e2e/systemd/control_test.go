//go:build cluster

package systemd

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/wait"
)

// A cluster is bootstrapped on a Debian host, and a job runs on it. Each setup command is taken from the output of
// the previous command. The host then joins an appliance's cluster as a control node, and is upgraded.
//
//test:covers init/host cmd/runink/nodecmd cmd/runink/node_upgrade.go cmd/runink/cluster.go cmd/runink/token.go cmd/runink/admin/upgrade cmd/runink/admin/bootstrap
func TestHostAsControlNode(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	s := newSite(ctx, t, 2<<30, "", debian)
	s.sh.awaitBoot(ctx, t)
	expect := func(line, want string) string {
		t.Helper()
		out := s.sh.run(ctx, t, "export HOME=/root; "+line)
		found := regexp.MustCompile(want).FindString(out)
		if found == "" {
			t.Fatalf("%s\noutput does not match %q:\n%s", line, want, out)
		}
		return found
	}
	joinLine := expect("runink cluster init lab --timescale 3", `runink join .*`)
	expect(expect(joinLine, `runink cluster bootstrap .*`), `lab`)
	expect("runink join", `the units are already installed(.*\n)*node n1 is ready`)
	const site = `runink node label n1 pool=batch; runink partition put batch --nodes-with pool=batch --default; runink herd put lab
		install -d -o 2001 /home/ada; runink mount put home --at /home; runink user put ada --uid 2001 --gid 2000 --herds lab --logins operator:operator
		`
	const job = `runink run --herd lab --wait --mem 128Mi --chdir /home/ada -- sh -c 'echo $(id -un) on $(hostname)'`
	expect(site+job, `ada on n1`)
	expect("systemctl restart runink-server; until runink herd list; do sleep 1; done; "+job, `ada on n1`)

	if status, out := s.sh.try(ctx, t, "runink leave --purge"); status == 0 || !strings.Contains(out, "holds a replica of the cluster's state") {
		t.Fatalf("the last control node must not leave without --force: status %d\n%s", status, out)
	}
	expect("runink leave --purge --force", `stopped and removed runink-server.service`)
	if leftovers := s.sh.run(ctx, t, listLeftovers); leftovers != "" {
		t.Fatalf("leave --purge left these on the host:\n%s", leftovers)
	}

	token, err := s.CLI.Run(ctx, "token", "create", "--node", debian, "--role", "control+worker")
	if err != nil {
		t.Fatal(err)
	}
	expect(regexp.MustCompile(`RUNINK_TOKEN=.*`).FindString(token), `node n2 is ready`)
	wait.For(ctx, t, "the host to become a voter", func() error {
		var status struct{ Voters int }
		if err := s.CLI.JSON(ctx, &status, "cluster", "status"); err != nil || status.Voters == 2 {
			return err
		}
		return fmt.Errorf("the cluster has %d voters, want 2", status.Voters)
	})
	testUpgrade(ctx, t, s)
	expect(`cmp /proc/$(systemctl show --value --property MainPID runink-server)/exe /usr/local/bin/runink && echo same`, `same`)
}
