package main

import (
	"crypto/ecdsa"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/diskkey"
	"github.com/runink/runink/internal/trust/pki"
)

func newNodeUnlockCmd() *cobra.Command {
	const op, hint = "node unlock", "copy the command from the node's console"
	var fingerprint string
	c := &cobra.Command{
		Use: "unlock NAME --address HOST --fingerprint sha256:…", Short: "Unlock a state disk that the node's TPM cannot unlock", Args: exactArgs(1, "NAME"),
		Long: `Unlock a node's encrypted state disk after its firmware keys have changed, its TPM was cleared, or the disk
was moved. The node then reseals the key to its TPM and continues to boot.

The command requires the context's root.key but not a running cluster. --address is the address of the
locked node. Take the fingerprint only from that node's console, because the disk key is sent to the
machine with that fingerprint.`,
		Example: "  runink node unlock n1 --address 10.0.0.11 --fingerprint sha256:…",
		RunE: func(c *cobra.Command, args []string) error {
			if !nodecfg.IsPin(fingerprint) {
				return badFingerprint(op, "--fingerprint", fingerprint).WithHint(hint)
			}
			addresses, err := addressesOf(c, &clientconfig.Context{})
			if err != nil {
				return err
			}
			if len(addresses) != 1 {
				return errs.E(errs.Invalid, op, "expected exactly one address, that of the locked node").WithField("--address").WithHint(hint)
			}
			roots, err := rootKeys(c)
			if err != nil {
				return err
			}
			if err := diskkey.Unlock(c.Context(), args[0], addresses[0], fingerprint, roots...); err != nil {
				return err
			}
			return emitJSON(c, map[string]string{"unlocked": args[0]}, func(w io.Writer) { fmt.Fprintf(w, "node %s is unlocked\n", args[0]) })
		},
	}
	c.Flags().StringVar(&fingerprint, "fingerprint", "", "fingerprint shown on the node's console")
	return withOutputFlag(c)
}

// rootKeys returns the private keys of the context's root CAs. There is more than one during a root CA rotation.
func rootKeys(c *cobra.Command) (keys []*ecdsa.PrivateKey, err error) {
	cc, err := loadContext(c)
	if err != nil {
		return nil, err
	}
	for _, file := range []string{clientconfig.RootCurrent, clientconfig.RootNext, clientconfig.RootFormer} {
		if key, err := pki.LoadKey(cc.file(file + ".key")); err == nil {
			keys = append(keys, key)
		} else if !errors.Is(err, errs.NotFound) {
			return nil, err
		}
	}
	return keys, nil
}
