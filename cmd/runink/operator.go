package main

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/pki"
)

// expiryWarningPeriod is how long before an operator certificate expires the CLI starts to warn about it.
const expiryWarningPeriod = 60 * 24 * time.Hour

func newOperatorCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "operator", Short: "Add, renew and revoke operators (cluster administrators)",
		Long: `Operators have full access to a cluster. The root CA signs their certificates, so you must add and renew
operators on the machine where the cluster was created.`,
		Example: "  runink operator add bob --out bob.operator",
	}, newOperatorAddCmd(), newOperatorAcceptCmd(), newOperatorListCmd(), newOperatorRenewCmd(), newOperatorRevokeCmd())
}

// operatorFile is the credentials file for a new operator: a context and its key.
type operatorFile struct {
	Name    string                `json:"name"`
	Context *clientconfig.Context `json:"context"`
	Key     []byte                `json:"key"`   // PEM
	Chain   [][]byte              `json:"chain"` // DER: the operator's certificate, then the root's
}

func newOperatorAddCmd() *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "add NAME --out FILE", Short: "Add an operator and write their credentials file", Args: exactArgs(1, "NAME"),
		Long: `Add an operator. The output file contains the operator's private key, so transfer it over a secure channel.
The new operator runs "runink operator accept FILE" and then deletes the file.`,
		Example: "  runink operator add bob --out bob.operator",
		RunE: withAPI(func(c *clusterCmd) error {
			const op = "operator add"
			if err := checkDNSLabel(op, c.args[0], "NAME"); err != nil {
				return err
			}
			if out == "" {
				return missingFlag(op, "--out").WithHint("specify the credentials file to write for the new operator")
			}
			cc, err := loadContext(c)
			if err != nil {
				return err
			}
			root, err := cc.cfg.Root(cc.name)
			if err != nil {
				return err
			}
			nextRoot, err := cc.cfg.LoadRoot(cc.name, clientconfig.RootNext)
			if err != nil {
				return err
			}
			if nextRoot != nil {
				return errs.E(errs.Conflict, op, "a root CA rotation is incomplete, and the new root would not accept this operator").WithHint("complete it first with `runink cluster rotate root`")
			}
			key, err := pki.NewKey()
			if err != nil {
				return err
			}
			cert, err := root.IssueOperator(c.args[0], key.Public(), time.Now())
			if err != nil {
				return err
			}
			addresses, err := withLearned(cc.controlNodeStore(), cc.Addresses)
			if err != nil {
				return err
			}
			f := operatorFile{Name: c.args[0], Context: &clientconfig.Context{
				Cluster: cc.Cluster, Addresses: addresses, Nodes: cc.Nodes, CA: cc.CA, Operator: pki.CertFingerprint(cert), TimeScale: cc.TimeScale,
			}, Chain: [][]byte{cert.Raw, root.Cert().Raw}}
			if f.Key, err = pki.EncodeKey(key); err != nil {
				return err
			}
			data, err := json.MarshalIndent(f, "", "  ")
			if err != nil {
				return errs.E(errs.Internal, op, "%w", err)
			}
			// Write the file before registering the operator. In the other order, a failed write would leave a
			// registered operator whose private key is lost.
			w, err := os.OpenFile(out, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return errs.E(errs.Invalid, op, "%w", err).WithField("--out").WithHint("specify a file that does not exist")
			}
			_, err = w.Write(data)
			if err = errors.Join(err, w.Close()); err != nil {
				return errors.Join(errs.E(errs.Exhausted, op, "%w", err), os.Remove(out))
			}
			o, err := v1.NewIdentityServiceClient(c).PutOperator(c.Context(), &v1.PutOperatorRequest{
				Name: c.args[0], Key: f.Context.Operator, Expires: timestamppb.New(cert.NotAfter),
			})
			if err != nil {
				return errors.Join(err, os.Remove(out))
			}
			return emitf(c, o, "%s is an operator of %s until %s; the key is in %s.\nThe new operator must run: runink operator accept %s\n",
				o.GetName(), cc.Cluster, formatTime(o.GetExpires()), out, out)
		}),
	}
	addOutputFlag(c)
	c.Flags().StringVar(&out, "out", "", "output file for the new operator's credentials, including the private key")
	return c
}

func newOperatorAcceptCmd() *cobra.Command {
	var contextName string
	c := &cobra.Command{
		Use: "accept FILE", Short: "Import operator credentials as a new context", Args: exactArgs(1, "FILE"),
		Example: "  runink operator accept bob.operator",
		RunE: func(c *cobra.Command, args []string) error {
			const op = "operator accept"
			data, err := os.ReadFile(args[0])
			if err != nil {
				return errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
			}
			var f operatorFile
			if err := json.Unmarshal(data, &f); err != nil || f.Context == nil {
				return errs.E(errs.Invalid, op, "not a file written by `runink operator add`").At(args[0])
			}
			if contextName == "" {
				contextName = f.Context.Cluster
			}
			if !plan.IsDNSLabel(contextName) {
				return errs.E(errs.Invalid, op, "%q is not a DNS label", contextName).WithField("--as")
			}
			key, err := pki.DecodeKey(f.Key)
			if err != nil {
				return err
			}
			chain, err := pki.ParseChain(f.Chain)
			if err != nil {
				return err
			}
			cfg, err := clientconfig.Load()
			if err != nil {
				return err
			}
			if _, ok := cfg.Contexts[contextName]; ok {
				return errs.E(errs.Exists, op, "%s already has a context %q", cfg.Path, contextName).WithField("--as").WithHint("choose another name")
			}
			if err := os.MkdirAll(cfg.File(contextName, ""), 0o700); err != nil {
				return errs.E(errs.Internal, op, "%w", err)
			}
			if err := errors.Join(
				pki.SaveKey(cfg.File(contextName, "operator.key"), key), pki.SaveCerts(cfg.File(contextName, "operator.crt"), chain...),
				pki.SaveCerts(cfg.File(contextName, "root.crt"), chain[len(chain)-1]),
			); err != nil {
				return err
			}
			cfg.Contexts[contextName], cfg.Current = f.Context, contextName
			if err := cfg.Save(); err != nil {
				return err
			}
			return emitJSON(c, map[string]string{"operator": f.Name, "cluster": f.Context.Cluster, "context": contextName}, func(w io.Writer) {
				fmt.Fprintf(w, "You are operator %s of cluster %s. Delete %s, because it contains your private key.\n", f.Name, f.Context.Cluster, args[0])
			})
		},
	}
	addOutputFlag(c)
	c.Flags().StringVar(&contextName, "as", "", "context name (default: the cluster name)")
	return c
}

func newOperatorListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list", Short: "List operators", Args: cobra.NoArgs, Example: "  runink operator list",
		RunE: replyPrinter(v1.NewIdentityServiceClient, v1.IdentityServiceClient.ListOperators, &v1.ListOperatorsRequest{},
			func(w io.Writer, resp *v1.ListOperatorsResponse) {
				row(w, "NAME", "STATE", "UNTIL", "ADDED BY", "KEY")
				for _, o := range resp.GetOperators() {
					state := "valid"
					if o.GetRevoked() {
						state = "revoked"
					}
					row(w, o.GetName(), state, formatTime(o.GetExpires()), o.GetBy(), o.GetKey())
				}
			}),
	})
}

func newOperatorRenewCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "renew", Short: "Renew your operator certificate", Args: cobra.NoArgs,
		Long: `Renew your own operator certificate, keeping the same key. Run this command on the machine where the
cluster was created. To renew another operator's certificate, revoke that operator, and add them again
on that machine. The command also works after the certificate has expired.`,
		Example: "  runink operator renew",
		RunE: func(c *cobra.Command, _ []string) error {
			cc, err := loadContext(c)
			if err != nil {
				return err
			}
			root, err := cc.cfg.Root(cc.name)
			if err != nil {
				return err
			}
			key, err := pki.LoadKey(cc.file("operator.key"))
			if err != nil {
				return err
			}
			old, err := pki.LoadCerts(cc.file("operator.crt"))
			if err != nil {
				return err
			}
			id, err := pki.Verify(old, root.Cert(), x509.ExtKeyUsageClientAuth, time.Time{})
			if err != nil {
				return err
			}
			cert, err := root.IssueOperator(id.Name, key.Public(), time.Now())
			if err != nil {
				return err
			}
			if err := pki.SaveCerts(cc.file("operator.crt"), cert, root.Cert()); err != nil {
				return err
			}
			// The new certificate is valid immediately. The cluster's record of it is only informational.
			api, err := cc.dial()
			if err != nil {
				return err
			}
			defer api.Close()
			o, err := v1.NewIdentityServiceClient(api).PutOperator(c.Context(), &v1.PutOperatorRequest{
				Name: id.Name, Key: pki.CertFingerprint(cert), Expires: timestamppb.New(cert.NotAfter),
			})
			if err != nil {
				return errs.E(errs.KindOf(err), "record the certificate", "%w", err).WithHint("the certificate was renewed and is valid; run the command again to record it")
			}
			return emitf(c, o, "renewed until %s\n", formatTime(o.GetExpires()))
		},
	})
}

func newOperatorRevokeCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "revoke NAME", Short: "Revoke an operator permanently", Args: exactArgs(1, "NAME"),
		Example: "  runink operator revoke bob",
		RunE: withAPI(func(c *clusterCmd) error {
			return emitReply(c, v1.NewIdentityServiceClient(c).RevokeOperator, &v1.RevokeOperatorRequest{Name: c.args[0]}, func(w io.Writer, o *v1.Operator) {
				fmt.Fprintf(w, "operator %s is revoked\n", o.GetName())
			})
		}),
	})
}

// warnOfExpiry prints a warning if the caller's operator certificate expires soon.
func warnOfExpiry(c command, now time.Time) error {
	cc, err := loadContext(c)
	if err != nil || cc.Operator == "" || cc.APIKey != "" || os.Getenv(clientconfig.EnvAPIKey) != "" { // the certificate is not used with an API key
		return err
	}
	certs, err := pki.LoadCerts(cc.file("operator.crt"))
	if err != nil {
		return err
	}
	if remaining := certs[0].NotAfter.Sub(now); remaining < expiryWarningPeriod {
		eprintf(c, "Your operator certificate expires in %d days. Renew it with: runink operator renew\n", int(remaining.Hours()/24))
	}
	return nil
}
