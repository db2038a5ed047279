//go:build cluster

package processes

import (
	"fmt"
	"slices"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// The workers, the login node and the operator are configured with only the first control node. The test follows
// docs/operate/control-nodes.md.
//
//test:covers internal/apiclient internal/trust/pki controlplane/replica controlplane/services/cluster cmd/runink/nodecmd
func TestAllControlNodesAreReplacedUnderJobs(t *testing.T) {
	s := newJobSite(t.Context(), t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(clientconfig.EnvConfig, s.c.CLI.Config)
	contexts, err := clientconfig.Load()
	must(err)
	contexts.Contexts["test"].Nodes = nil // as without --reach
	must(contexts.Save())

	controls := []*namespaces.Node{s.c.Nodes[0]}
	addControl := func() {
		last := controls[len(controls)-1]
		n, err := s.c.Machine(t.Context(), namespaces.Config{Program: last.Program})
		must(err)
		n.Config = last.Config
		n.Config.Node = n.Name
		must(s.c.JoinThrough(t.Context(), n, last))
		controls = append(controls, n)
		s.awaitVoters(t, controls)
	}
	addControl()
	addControl()

	sh := s.shell(t)
	sh(`echo 'echo started >>starts; until [ -e finish ]; do sleep 0.2; done' >work
		sbatch -Q --wrap 'sh work'; sbatch -Q -p all -N 2 -x n2 --wrap 'srun sh work'; await 'grep -c . starts | grep 3'`, "")
	for range 3 {
		addControl()
		old := controls[0]
		controls = controls[1:]
		s.mustRun("node", "remove", old.Name)
		s.awaitVoters(t, controls)
		must(old.PowerOff())
	}
	s.restartAgent(t)
	sh(`touch finish; await '! squeue -h | grep .'; grep -c . starts; sacct -nXP -o state`, `3\nCOMPLETED\nCOMPLETED`)

	for _, n := range s.hosts {
		must(n.PowerOff())
		must(n.Boot(t.Context()))
	}
	sh(`sbatch -QW -p all -N 3 -o out --wrap 'srun uname -n'; sort out`, `n2\nn3\nn4`)
}

// awaitVoters waits until exactly the given nodes are members, and all of them vote.
func (s *jobSite) awaitVoters(t *testing.T, want []*namespaces.Node) {
	t.Helper()
	type member struct {
		Node  string
		Voter bool
	}
	wait.For(t.Context(), t, "the voters", func() error {
		var list struct{ Members []member }
		if err := s.c.CLI.JSON(t.Context(), &list, "cluster", "members"); err != nil {
			return err
		}
		missing := func(n *namespaces.Node) bool { return !slices.Contains(list.Members, member{n.Name, true}) }
		if len(list.Members) != len(want) || slices.ContainsFunc(want, missing) {
			return fmt.Errorf("the members are %v", list.Members)
		}
		return nil
	})
}
