package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newDoctorCmd() *cobra.Command {
	var selectedGroups []string
	var node string
	groups := doctor.Groups()
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine or a node for problems and suggest fixes",
		Long: `Check that this machine meets Runink's requirements. Each check reports "ok", "warning", "lacking" or
"cannot tell", with the reason and the next step. The command changes nothing.
Use --for to select groups of checks:

  node       cgroups, namespaces, firewall, WireGuard, kernel and clock, for running slices
  pipelines  Go and the engine, for building and testing pipelines
  machines   QEMU, for booting the appliance in virtual machines
  cluster    this machine's certificates, and the checks that also feed the alerts and the web UI

With --node NAME, check a cluster node using the control plane's information about it. The exit code is 1
if any check reports "lacking".`,
		Example: `  runink doctor
  runink doctor --for pipelines,cluster
  runink doctor --node n2 -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			for _, f := range selectedGroups {
				if err := clibase.OneOf("--for", f, groups...); err != nil {
					return err
				}
			}
			if node != "" {
				if len(selectedGroups) > 0 {
					return errs.E(errs.Invalid, "doctor", "cannot be combined with --node").WithField("--for").WithHint("omit either --for or --node")
				}
				return withAPI(func(c *clusterCmd) error {
					all, err := doctor.Node(c.Context(), c.Client, node)
					if err != nil {
						return err
					}
					return reportChecks(c, "node "+node, all)
				})(c, nil)
			}
			subject := "this machine"
			if slices.Equal(selectedGroups, []string{"cluster"}) {
				subject = "the cluster"
			}
			return reportChecks(c, subject, doctor.Local(c.Context(), selectedGroups, doctor.Client{
				Context: flagOrEnv(c, "context", envContext),
				Dial: func(cfg *clientconfig.Config, name string, cc *clientconfig.Context) (*apiclient.Client, error) {
					return (&clientContext{cc, name, cfg, c}).dial()
				},
			}))
		},
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().StringSliceVar(&selectedGroups, "for", nil, "groups of checks to run: "+strings.Join(groups, ", ")+" (default: all)")
	c.Flags().StringVar(&node, "node", "", "cluster node to check through the control plane")
	return c
}

// reportChecks prints the findings and returns an error if any check failed.
func reportChecks(c command, subject string, all []doctor.Finding) error {
	var failed []string
	for _, x := range all {
		if x.Result == doctor.Lacking {
			failed = append(failed, x.Name)
		}
	}
	if err := emitJSON(c, map[string]any{"checks": all, "lacking": len(failed)}, func(w io.Writer) {
		row(w, "FOR", "CHECK", "RESULT", "WHY")
		for _, x := range all {
			row(w, x.Group, x.Name, x.Result, x.Reason)
		}
		first := true
		for _, x := range all {
			if x.NextStep == "" || x.Result == doctor.OK {
				continue
			}
			if first {
				fmt.Fprintln(w)
				first = false
			}
			fmt.Fprintf(w, "%s: %s\n", x.Name, x.NextStep)
		}
	}); err != nil {
		return err
	}
	if len(failed) == 0 {
		return nil
	}
	return errs.E(errs.Internal, "doctor", "%s failed these checks: %s", subject, strings.Join(slices.Compact(failed), ", ")).WithHint("follow the next steps listed above")
}
