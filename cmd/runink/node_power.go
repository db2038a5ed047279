package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newNodeBMCCmd() *cobra.Command {
	req := &v1.PutBMCRequest{}
	put := &cobra.Command{
		Use: "put NAME URL", Short: "Record the BMC of a node", Args: exactArgs(2, "a node and the URL of its BMC"),
		Long:    "The URL is redfish://USER@HOST or ipmi://USER@HOST. The password is read from standard input.",
		Example: "  runink node bmc put n7 ipmi://runink@n7-bmc.example.com < password.txt",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) (err error) {
			req.Node, req.Url = args[0], args[1]
			if req.Password, err = readPassword(c); err != nil {
				return err
			}
			p, err := v1.NewPowerServiceClient(api).PutBMC(c.Context(), req)
			if err != nil {
				return err
			}
			return printPower(c, p)
		}),
	}
	put.Flags().StringVar(&req.Fingerprint, "fingerprint", "", "sha256:HEX of the certificate of a Redfish server; without it, the error shows it")
	remove := &cobra.Command{
		Use: "delete NAME", Short: "Remove the record of a node's BMC", Args: exactArgs(1, "a node"), Example: "  runink node bmc delete n7",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			resp, err := v1.NewPowerServiceClient(api).DeleteBMC(c.Context(), &v1.DeleteBMCRequest{Node: args[0]})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) { row(w, "the BMC of node "+args[0]+" is deleted") })
		}),
	}
	addOutputFlag(put)
	addOutputFlag(remove)
	c := &cobra.Command{Use: "bmc", Short: "Record the management controllers that switch machines", Example: put.Example}
	c.AddCommand(put, remove)
	return c
}

func newNodePowerCmd() *cobra.Command {
	status := &cobra.Command{
		Use: "status [NAME]", Short: "Ask the BMCs whether their machines are on", Args: cobra.MaximumNArgs(1), Example: "  runink node power status",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req := &v1.ListPowerRequest{}
			if len(args) > 0 {
				req.Node = args[0]
			}
			resp, err := v1.NewPowerServiceClient(api).List(c.Context(), req)
			if err != nil {
				return err
			}
			return printPower(c, resp.GetNodes()...)
		}),
	}
	addOutputFlag(status)
	c := &cobra.Command{Use: "power", Short: "Switch machines through their BMCs", Example: status.Example}
	c.AddCommand(status, newSwitchCmd("on", "Switch a machine on"), newSwitchCmd("off", "Cut the power of a machine"), newSwitchCmd("cycle", "Cut the power of a machine, and switch it on"))
	return c
}

func newSwitchCmd(action, short string) *cobra.Command {
	req := &v1.SwitchPowerRequest{Action: action}
	c := &cobra.Command{
		Use: action + " NAME", Short: short, Args: exactArgs(1, "a node"), Example: "  runink node power " + action + " n7",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req.Node = args[0]
			power := v1.NewPowerServiceClient(api)
			p, err := power.Switch(c.Context(), req)
			if err == nil && p.State == "changing" && p.Problem == "" {
				fmt.Fprintf(c.ErrOrStderr(), "the BMC has accepted the order; waiting up to %s for its result\n", powerTimeout)
				p, err = awaitPower(c.Context(), power, req)
			}
			if err != nil {
				return err
			}
			return printPower(c, p)
		}),
	}
	if action != "off" {
		c.Flags().StringVar(&req.Boot, "boot", "", "boot once from this device: network (PXE), http (UEFI HTTP boot, by Redfish), disk or cd")
	}
	if action != "on" {
		c.Flags().BoolVar(&req.Force, "force", false, "do it although the node is up")
	}
	addOutputFlag(c)
	return c
}

const powerTimeout = 2 * time.Minute

// awaitPower waits for the result of an order that the BMC has accepted.
func awaitPower(ctx context.Context, power v1.PowerServiceClient, req *v1.SwitchPowerRequest) (*v1.Power, error) {
	want := "on"
	if req.Action == "off" {
		want = "off"
	}
	for deadline := time.Now().Add(powerTimeout); ; {
		resp, err := power.List(ctx, &v1.ListPowerRequest{Node: req.Node})
		if err != nil {
			return nil, err
		}
		p := resp.Nodes[0]
		if p.State == want {
			p.Problem, p.Hint = "", "" // The session of a node outlasts its power by some seconds.
			return p, nil
		}
		if time.Now().After(deadline) {
			if p.Problem == "" {
				p.Problem = fmt.Sprintf("the BMC has accepted the order, but the machine is %s after %s", p.State, powerTimeout)
				p.Hint = "read the BMC's log; if it shows nothing, reset the BMC"
			}
			return p, nil
		}
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// printPower returns the problems of the BMCs as its error.
func printPower(c *cobra.Command, all ...*v1.Power) error {
	err := emit(c, &v1.ListPowerResponse{Nodes: all}, func(w io.Writer) {
		row(w, "NAME", "POWER", "BMC")
		for _, p := range all {
			row(w, p.Node, p.State, p.Url)
		}
	})
	for _, p := range all {
		if p.Problem != "" {
			err = errors.Join(err, errs.E(errs.Unavailable, "node "+p.Node, "%s", p.Problem).WithHint("%s", p.Hint))
		}
	}
	return err
}
