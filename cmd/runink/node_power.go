package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodelist"
	"github.com/runink/runink/internal/retry"
)

func newNodeBMCCmd() *cobra.Command {
	req := &v1.PutBMCRequest{}
	put := withOutputFlag(&cobra.Command{
		Use: "put NAME URL", Short: "Register a node's BMC", Args: exactArgs(2, "NAME URL"),
		Long:    "The URL is redfish://USER@HOST or ipmi://USER@HOST. The password is read from standard input.",
		Example: "  runink node bmc put n7 ipmi://runink@n7-bmc.example.com < password.txt",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			req.Node, req.Url = c.args[0], c.args[1]
			if req.Password, err = readPassword(c); err != nil {
				return err
			}
			p, err := v1.NewPowerServiceClient(c).PutBMC(c.Context(), req)
			if err != nil {
				return err
			}
			return printPower(c, p)
		}),
	})
	put.Flags().StringVar(&req.Fingerprint, "fingerprint", "", "fingerprint of the Redfish server's certificate (sha256:HEX); if omitted, the error message shows it")
	remove := withOutputFlag(&cobra.Command{
		Use: "delete NODES", Short: "Unregister the BMCs of nodes", Args: exactArgs(1, "NODES"), Example: "  runink node bmc delete n7",
		RunE: withAPI(func(c *clusterCmd) error {
			deleted, err := eachBMC(c, c.args[0], func(node string) (string, error) {
				_, err := v1.NewPowerServiceClient(c).DeleteBMC(c.Context(), &v1.DeleteBMCRequest{Node: node})
				return node, err
			})
			if len(deleted) == 0 {
				return err
			}
			return cmp.Or(emit(c, &v1.DeleteBMCResponse{}, func(w io.Writer) {
				for _, node := range deleted {
					row(w, "the BMC of node "+node+" was unregistered")
				}
			}), err)
		}),
	})
	c := &cobra.Command{Use: "bmc", Short: "Manage the baseboard management controllers (BMCs) of nodes", Example: put.Example}
	c.AddCommand(put, remove)
	return c
}

func newNodePowerCmd() *cobra.Command {
	status := withOutputFlag(&cobra.Command{
		Use: "status [NODES]", Short: "Show the power state of machines", Args: cobra.MaximumNArgs(1), Example: "  runink node power status",
		RunE: withAPI(func(c *clusterCmd) error {
			all, err := readPower(c, c.args)
			if err != nil {
				return err
			}
			return printPower(c, all...)
		}),
	})
	c := &cobra.Command{Use: "power", Short: "Control machine power through BMCs", Example: status.Example}
	c.AddCommand(status, newSwitchCmd("on", "Power on machines"), newSwitchCmd("off", "Power off machines immediately"), newSwitchCmd("cycle", "Power-cycle machines"))
	return c
}

// readPower returns the state of the nodes in host lists, or of all nodes if there are no lists.
func readPower(c *clusterCmd, lists []string) ([]*v1.Power, error) {
	if len(lists) == 0 {
		resp, err := v1.NewPowerServiceClient(c).List(c.Context(), &v1.ListPowerRequest{})
		return resp.GetNodes(), err
	}
	names, err := nodelist.Expand(lists...)
	if err != nil {
		return nil, err
	}
	return powerOf(c, names)
}

func newSwitchCmd(action, short string) *cobra.Command {
	req := &v1.SwitchPowerRequest{Action: action}
	c := &cobra.Command{
		Use: action + " NODES", Short: short, Args: exactArgs(1, "NODES"), Example: "  runink node power " + action + " n7",
		RunE: withAPI(func(c *clusterCmd) error {
			power := v1.NewPowerServiceClient(c)
			announceWait := sync.OnceFunc(func() {
				eprintf(c, "the BMC accepted the request; waiting up to %s for the result\n", powerTimeout)
			})
			all, err := eachBMC(c, c.args[0], func(node string) (*v1.Power, error) {
				req := proto.CloneOf(req)
				req.Node = node
				p, err := power.Switch(c.Context(), req)
				if err != nil || p.State != "changing" || p.Problem != "" {
					return p, err
				}
				announceWait()
				return awaitPower(c.Context(), power, req)
			})
			if len(all) == 0 {
				return err
			}
			return errors.Join(err, printPower(c, all...))
		}),
	}
	if action != "off" {
		c.Flags().StringVar(&req.Boot, "boot", "", "one-time boot device: network (PXE), http (UEFI HTTP boot, Redfish only), disk or cd")
	}
	if action != "on" {
		c.Flags().BoolVar(&req.Force, "force", false, "proceed even if the node is up")
	}
	return withOutputFlag(c)
}

const powerTimeout = 2 * time.Minute

// awaitPower waits for the result of a power request that the BMC has accepted.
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
			p.Problem, p.Hint = "", "" // Ignore any problem: a node still appears connected for a few seconds after it loses power.
			return p, nil
		}
		if time.Now().After(deadline) {
			if p.Problem == "" {
				p.Problem = fmt.Sprintf("the BMC accepted the request, but the machine is %s after %s", p.State, powerTimeout)
				p.Hint = "check the BMC's log; if it shows nothing, reset the BMC"
			}
			return p, nil
		}
		if err := retry.Sleep(ctx, 2*time.Second); err != nil {
			return nil, err
		}
	}
}

// printPower prints the power states and returns any BMC problems as an error.
func printPower(c command, all ...*v1.Power) error {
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
