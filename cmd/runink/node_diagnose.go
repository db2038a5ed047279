package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/nodelist"
	"github.com/runink/runink/internal/units"
)

func newNodeReportCmds() []*cobra.Command {
	return []*cobra.Command{
		newNodeReportCmd("dmesg", "Show a node's kernel log", v1.DiagnosisServiceClient.GetKernelLog,
			func(w io.Writer, l *v1.KernelLog) { printNodeLines(w, l.Lines...) }),
		newNodeReportCmd("hardware", "List a node's CPUs, disks, devices and drivers", v1.DiagnosisServiceClient.GetHardware, printHardware),
		newNodeReportCmd("crash", "Show why a node last crashed", v1.DiagnosisServiceClient.GetCrash, printCrash),
		newNodeSupportCmd(),
	}
}

func newNodeReportCmd[R proto.Message](name, short string,
	get func(v1.DiagnosisServiceClient, context.Context, *v1.DiagnoseRequest, ...grpc.CallOption) (R, error), table func(io.Writer, R),
) *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: name + " NAME", Short: short, Args: exactArgs(1, "NAME"), Example: "  runink node " + name + " n2",
		RunE: withAPI(func(c *clusterCmd) error {
			ask := func(node string) (R, error) {
				return get(v1.NewDiagnosisServiceClient(c), c.Context(), &v1.DiagnoseRequest{Node: node})
			}
			return askNodes(c, c.args[0], ask, func(node string, r R) error {
				return emit(c, r, func(w io.Writer) {
					if nodelist.IsList(c.args[0]) {
						fmt.Fprintf(w, "==> %s <==\n", node)
					}
					table(w, r)
				})
			})
		}),
	})
}

func printNodeLines(w io.Writer, lines ...string) {
	for _, line := range lines {
		row(w, line)
	}
}

// printNodeProblems prints the reasons why nodes are unhealthy or failing.
func printNodeProblems(w io.Writer, nodes []*v1.Node) {
	for _, n := range nodes {
		if n.State == "unhealthy" && !n.Cordoned {
			row(w, n.Name+": "+n.DrainReason)
		}
		for _, problem := range n.Failing {
			row(w, n.Name+": "+problem)
		}
	}
}

// printMachineProblems prints the reasons why admitted machines have not joined as nodes. Only operators may list
// machines, so it prints nothing for other users.
func printMachineProblems(c *clusterCmd) {
	all, err := v1.NewMachineServiceClient(c).List(c.Context(), &v1.ListMachinesRequest{})
	if err != nil && errs.KindOf(err) != errs.Denied {
		row(c.ErrOrStderr(), "cannot list machine problems: "+err.Error())
	}
	for _, m := range all.GetMachines() {
		if m.Node != "" && m.Problem != "" {
			row(c.ErrOrStderr(), m.Node+": "+m.Problem+"; "+m.NextStep)
		}
	}
}

func printHardware(w io.Writer, h *v1.Hardware) {
	row(w, "machine", h.Machine)
	row(w, "serial", h.Serial)
	row(w, "firmware", h.Firmware)
	row(w, "kernel", h.Kernel)
	row(w, "processors", fmt.Sprint(h.Processors, " x ", h.Processor))
	row(w, "microcode", h.Microcode)
	row(w, "memory", units.Size(h.Memory))
	nextTable(w, "KIND", "NAME", "DRIVER", "FACTS")
	for _, d := range h.Devices {
		row(w, d.Kind, d.Name, cmp.Or(d.Driver, "-"), formatLabels(d.Facts))
	}
}

func printCrash(w io.Writer, c *v1.Crash) {
	if c.Reason == "" {
		fmt.Fprintln(w, "no crash recorded")
		return
	}
	printNodeLines(w, c.Lines...)
	row(w, "reason", c.Reason)
	row(w, "next boot", formatTime(c.Noticed))
}

func newNodeSupportCmd() *cobra.Command {
	var outputFile string
	c := &cobra.Command{
		Use: "support NAME", Short: "Save a support archive with a node's logs and settings, excluding secrets", Args: exactArgs(1, "NAME"),
		Example: "  runink node support n2",
		RunE: withAPI(func(c *clusterCmd) error {
			if outputFile != "" && nodelist.IsList(c.args[0]) {
				return badUsage(c, "--to needs a single node, because each node has its own archive")
			}
			save := func(node string) (string, error) {
				file := cmp.Or(outputFile, node+"-support.tar.gz")
				return file, saveSupportArchive(c, node, file)
			}
			return askNodes(c, c.args[0], save, func(_, file string) error {
				return emitJSON(c, map[string]string{"file": file}, func(w io.Writer) { fmt.Fprintln(w, "wrote", file) })
			})
		}),
	}
	c.Flags().StringVar(&outputFile, "to", "", "output `FILE` (default: NAME-support.tar.gz)")
	return withOutputFlag(c)
}

func saveSupportArchive(c *clusterCmd, node, file string) error {
	a, err := v1.NewDiagnosisServiceClient(c).GetSupport(c.Context(), &v1.DiagnoseRequest{Node: node})
	if err != nil {
		return err
	}
	if err := fsx.WriteFileAtomic(file, a.Data, 0o600); err != nil {
		return badInput(c, "%w", err).WithHint("specify a different file with --to")
	}
	return nil
}
