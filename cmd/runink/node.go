package main

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/nodelist"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/units"
)

func newNodeCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "node", Short: "Inspect, admit, drain, upgrade and remove nodes",
		Example: "  runink node list\n  runink node drain n2 --reason 'new disk'\n  runink node admit 52:54:00:12:34:56 --node n7 --role worker",
	}
	addClientFlags(c)
	c.AddCommand(newNodeReportCmds()...)
	c.AddCommand(newNodeListCmd(), newNodeGetCmd(), newNodeDrainCmd(), newNodeResumeCmd(), newNodeLabelCmd(), newNodeUpgradeCmd(), newNodeRebootCmd(), newNodeRemoveCmd(),
		newNodeMachinesCmd(), newNodeAdmitCmd(), newNodeReadmitCmd(), newNodeForgetCmd(), newNodeAllowCmd(), newNodeForbidCmd(), newNodeUnlockCmd(), newNodeResealCmd(), newNodeBMCCmd(), newNodeFirmwareCmd(), newNodePowerCmd())
	return c
}

func newNodeListCmd() *cobra.Command {
	var stale bool
	c := &cobra.Command{
		Use: "list", Short: "List nodes", Args: cobra.NoArgs, Example: "  runink node list -o yaml",
		RunE: withAPI(func(c *clusterCmd) error {
			req := &v1.ListNodesRequest{}
			if stale {
				req.Consistency = v1.Consistency_CONSISTENCY_STALE
			}
			resp, err := v1.NewNodeServiceClient(c).List(c.Context(), req)
			if err != nil {
				return err
			}
			var inTable []*v1.Node
			defer func() {
				printNodeProblems(c.ErrOrStderr(), inTable)
				if inTable != nil && !stale {
					printMachineProblems(c)
				}
			}()
			return emit(c, resp, func(w io.Writer) {
				inTable = resp.GetNodes()
				printNodeTable(w, inTable)
			})
		}),
	}
	c.Flags().BoolVar(&stale, "stale", false, "allow a stale response from any control node instead of the leader")
	return withOutputFlag(c)
}

func printNodeTable(w io.Writer, nodes []*v1.Node) {
	row(w, "NAME", "ROLE", "STATE", "ADDRESS", "CPU", "MEMORY", "LABELS")
	for _, n := range nodes {
		row(w, n.GetName(), n.GetRole(), nodeState(n), strings.Join(n.GetAddresses(), ","),
			usedOfTotal(units.CPU(n.GetAllocated().GetMilliCpu()), units.CPU(n.GetCapacity().GetMilliCpu())),
			usedOfTotal(units.Size(n.GetAllocated().GetMemory()), units.Size(n.GetCapacity().GetMemory())), formatLabels(n.GetLabels()))
	}
}

func nodeState(n *v1.Node) string {
	s := n.GetState()
	if n.GetCordoned() && s == "ready" {
		s += ",cordoned"
	}
	if len(n.GetNotEnforced()) > 0 {
		s += ",not-enforced"
	}
	if len(n.GetFailing()) > 0 {
		s += ",failing"
	}
	if n.GetFormerRoot() {
		s += ",former-root"
	}
	if n.GetClockAhead() != nil {
		s += ",clock" + signedDuration(n.GetClockAhead().AsDuration())
	}
	return s
}

// signedDuration formats a clock offset with its sign: ahead (+2h0m3s) or behind (-12s).
func signedDuration(d time.Duration) string {
	s := d.Round(time.Second).String()
	if d >= 0 {
		s = "+" + s
	}
	return s
}

func usedOfTotal(a, b string) string { return a + "/" + b }

func formatLabels(m map[string]string) string {
	out := make([]string, 0, len(m))
	for k, value := range mapsx.Sorted(m) {
		out = append(out, k+"="+value)
	}
	return strings.Join(out, ",")
}

func newNodeGetCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "get NODES", Short: "Show nodes", Args: exactArgs(1, "NODES"), Example: "  runink node get n2",
		RunE: withAPI(func(c *clusterCmd) error {
			nodes, err := nodelist.Lookup(c.Context(), c.Client, c.args[0])
			if err != nil {
				return err
			}
			return emitNodes(c, c.args[0], nodes)
		}),
	})
}

func emitNode(c command, n *v1.Node) error {
	return emit(c, n, func(w io.Writer) {
		row(w, "name", n.GetName())
		row(w, "role", n.GetRole())
		row(w, "state", nodeState(n))
		optionalRow(w, "drain reason", n.GetDrainReason())
		row(w, "addresses", strings.Join(n.GetAddresses(), " "))
		row(w, "prefix", n.GetPrefix())
		row(w, "labels", formatLabels(n.GetLabels()))
		row(w, "cpu", usedOfTotal(units.CPU(n.GetAllocated().GetMilliCpu()), units.CPU(n.GetCapacity().GetMilliCpu())))
		row(w, "memory", usedOfTotal(units.Size(n.GetAllocated().GetMemory()), units.Size(n.GetCapacity().GetMemory())))
		row(w, "disk", usedOfTotal(units.Size(n.GetAllocated().GetDisk()), units.Size(n.GetCapacity().GetDisk())))
		if namedResources := overview.FormatNamedUsage(n.GetAllocated(), n.GetCapacity()); namedResources != "" {
			row(w, "other", namedResources)
		}
		row(w, "key", n.GetFingerprint())
		row(w, "version", n.GetVersion())
		if p := n.GetProgram(); p != nil {
			if !p.GetImage() {
				row(w, "program", p.GetDigest())
			}
			if p.GetUpgrading() != "" {
				row(w, "upgrade", "in progress")
			}
			if p.GetFailure() != "" {
				row(w, "upgrade", "failed: "+p.GetFailure())
			}
		}
		row(w, "image", n.GetImageDigest())
		row(w, "boot", n.GetBootId())
		row(w, "joined", formatTime(n.GetJoined()))
		row(w, "last change", formatTime(n.GetLastChange()))
		if n.GetClockAhead() != nil {
			row(w, "clock", health.ClockDifference(n))
		}
		for _, problem := range n.GetNotEnforced() {
			row(w, "not enforced", problem)
		}
		for _, problem := range n.GetFailing() {
			row(w, "failing", problem)
		}
	})
}

func newNodeDrainCmd() *cobra.Command {
	var reason string
	var down bool
	c := &cobra.Command{
		Use: "drain NODES --reason TEXT", Short: "Move work off nodes and stop scheduling on them", Args: exactArgs(1, "NODES"),
		Example: "  runink node drain n2 --reason 'new disk'\n  runink node drain 'n[3-4],gpu[01-08]' --reason cooling",
		RunE: withAPI(func(c *clusterCmd) error {
			if reason == "" {
				return missingFlag("node drain", "--reason").
					WithHint("record the reason for other operators, such as --reason 'new disk'")
			}
			return changeNodes(c, c.args[0], func(name string) (*v1.Node, error) {
				return v1.NewNodeServiceClient(c).Drain(c.Context(), &v1.DrainNodeRequest{Name: name, Reason: reason, Down: down})
			})
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason for the drain, shown to other operators")
	c.Flags().BoolVar(&down, "down", false, "requeue the jobs of a lost node now; make sure that the machine is off")
	return withOutputFlag(c)
}

func newNodeResumeCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "resume NODES", Short: "Resume scheduling on drained nodes", Args: exactArgs(1, "NODES"), Example: "  runink node resume n2",
		RunE: withAPI(func(c *clusterCmd) error {
			return changeNodes(c, c.args[0], func(name string) (*v1.Node, error) {
				return v1.NewNodeServiceClient(c).Resume(c.Context(), &v1.ResumeNodeRequest{Name: name})
			})
		}),
	})
}

func newNodeLabelCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "label NODES KEY=VALUE… KEY-…", Short: "Set or remove node labels", Args: cobra.MinimumNArgs(2),
		Example: "  runink node label n2 zone=east gpu-",
		RunE: withAPI(func(c *clusterCmd) error {
			req := &v1.LabelNodeRequest{Set: map[string]string{}}
			for _, a := range c.args[1:] {
				k, v, set := strings.Cut(a, "=")
				switch {
				case set && k != "":
					req.Set[k] = v
				case !set && strings.HasSuffix(a, "-") && len(a) > 1:
					req.Remove = append(req.Remove, strings.TrimSuffix(a, "-"))
				default:
					return errs.E(errs.Invalid, "node label", "expected KEY=VALUE or KEY-, got %q", a).WithHint("runink node label n2 zone=east gpu-")
				}
			}
			return changeNodes(c, c.args[0], func(name string) (*v1.Node, error) {
				return v1.NewNodeServiceClient(c).Label(c.Context(), &v1.LabelNodeRequest{Name: name, Set: req.Set, Remove: req.Remove})
			})
		}),
	})
}

func newNodeRemoveCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove NODES", Short: "Remove nodes from the cluster and revoke their keys", Args: exactArgs(1, "NODES"),
		Long: `Remove a node from the cluster and revoke its key. A control node also leaves the quorum. Drain the node
first, because its slices are rescheduled only after they are known to have stopped.

A control node's disk holds the CA that signs node certificates. After you remove a control node, run
"runink cluster rotate authority" to invalidate that CA.`,
		Example: "  runink node remove n4",
		RunE: withAPI(func(c *clusterCmd) error {
			nodes, err := nodelist.Lookup(c.Context(), c.Client, c.args[0])
			if err != nil {
				return err
			}
			for _, n := range nodes { // One at a time, because each control node changes the quorum.
				if err := invoke(c, v1.NewNodeServiceClient(c).Remove, &v1.RemoveNodeRequest{Name: n.Name}); err != nil {
					return err
				}
				if nodelist.IsList(c.args[0]) {
					printLine(c, "removed", n.Name)
				}
				if nodecfg.Role(n.GetRole()).Control() {
					eprintf(c, "The disk of %s still holds the CA that signs node certificates and the key that encrypts secrets.\n"+
						"To replace them:  runink cluster rotate authority; runink cluster rotate secrets\n", n.Name)
				}
			}
			return nil
		}),
	}
}
