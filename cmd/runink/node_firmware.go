package main

import (
	"cmp"
	"crypto/x509"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/notation"
)

func newNodeFirmwareCmd() *cobra.Command {
	get := withOutputFlag(&cobra.Command{
		Use: "get NAME", Short: "Show a machine's boot order and Secure Boot state", Args: exactArgs(1, "one node NAME"),
		Example: "  runink node firmware get n7",
		RunE: withAPI(func(c *clusterCmd) error {
			return emitReply(c, v1.NewPowerServiceClient(c).GetFirmware, &v1.GetFirmwareRequest{Node: c.args[0]}, func(w io.Writer, f *v1.Firmware) {
				row(w, "Secure Boot: "+f.SecureBoot)
				row(w, "BOOT OPTION", "KIND", "NAME")
				for _, o := range f.BootOrder {
					row(w, o.Id, o.Kind, o.Name)
				}
			})
		}),
	})
	c := &cobra.Command{Use: "firmware", Short: "Manage the boot order and Secure Boot through Redfish", Example: get.Example}
	c.AddCommand(get, newSetFirmwareCmd())
	return c
}

func newSetFirmwareCmd() *cobra.Command {
	req := &v1.SetFirmwareRequest{}
	var keys string
	c := &cobra.Command{
		Use: "set NODES", Short: "Change the boot order or Secure Boot settings of machines", Args: exactArgs(1, "NODES"),
		Example: "  runink node firmware set n7 --boot-order disk,network --keys site-keys --secure-boot on",
		RunE: withAPI(func(c *clusterCmd) error {
			if c.Flags().Changed("keys") {
				var dbErr, kekErr error
				req.Db, dbErr = readPublicCertificate(filepath.Join(keys, "db.cer"))
				req.Kek, kekErr = readPublicCertificate(filepath.Join(keys, "KEK.cer"))
				if err := cmp.Or(dbErr, kekErr); err != nil {
					return err
				}
			}
			changed, err := eachBMC(c, c.args[0], func(node string) (string, error) {
				req := proto.CloneOf(req)
				req.Node = node
				_, err := v1.NewPowerServiceClient(c).SetFirmware(c.Context(), req)
				return node, err
			})
			if len(changed) == 0 {
				return err
			}
			return cmp.Or(emit(c, &v1.SetFirmwareResponse{}, func(w io.Writer) {
				row(w, "the settings apply from the next boot of node "+notation.CompressHosts(changed))
			}), err)
		}),
	}
	f := c.Flags()
	f.StringSliceVar(&req.BootOrder, "boot-order", nil, "boot options to try first, by ID or by kind: network, http, disk or cd")
	f.StringVar(&keys, "keys", "", "`DIR` whose db.cer and KEK.cer are added to the firmware's keys")
	f.StringVar(&req.SecureBoot, "secure-boot", "", "`STATE`: on, off, or setup to delete the platform key")
	f.BoolVar(&req.Force, "force", false, "change Secure Boot even if the node has joined, which may lock its state disk")
	return withOutputFlag(c)
}

// readPublicCertificate parses the file, so that neither an empty file nor a private key is sent.
func readPublicCertificate(file string) ([]byte, error) {
	der, err := os.ReadFile(file)
	if err == nil {
		_, err = x509.ParseCertificate(der)
	}
	if err != nil {
		return nil, errs.E(errs.Invalid, "read "+filepath.Base(file), "%w", err).WithField("--keys").WithHint("specify the directory that `runink image keys` wrote")
	}
	return der, nil
}
