package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newClusterAddressCmd() *cobra.Command {
	acme := &v1.AcmeSettings{}
	c := &cobra.Command{
		Use: "address [URL | none]", Short: "Show or set the external address and its certificate", Args: cobra.MaximumNArgs(1),
		Long: `The external address is the URL at which browsers and other systems reach the cluster. It is used for
the web UI, the login redirect URI, links in notifications and the discovery document. Its host name
must route to the API port of the control nodes.

The certificate comes from files (--cert, --key) or from an ACME certificate authority (--acme). With
ACME, the command waits for the certificate, and the cluster renews it automatically. A URL with the
same host name and no flags keeps the certificate settings and retries a failed order. "none" removes
the address and its certificate.`,
		Example: `  runink cluster address
  runink cluster address https://runink.example.com:7460 --cert chain.pem --key key.pem
  runink cluster address https://runink.example.com --acme https://ca.example.com/directory --accept-terms
  runink cluster address none`,
		RunE: withAPI(func(c *clusterCmd) error {
			req, err := addressRequest(c, c.args, acme)
			if err != nil {
				return err
			}
			client := v1.NewClusterServiceClient(c)
			var a *v1.OutsideAddress
			if req == nil {
				a, err = client.GetAddress(c.Context(), &v1.GetAddressRequest{})
			} else {
				a, err = setAddress(c, client, req)
			}
			if err != nil {
				return err
			}
			return emitUsing(c, a, printAddress)
		}),
	}
	f := c.Flags()
	f.String("cert", "", "PEM `FILE` with the certificate and its chain")
	f.String("key", "", "PEM `FILE` with the certificate's private key")
	f.StringVar(&acme.Directory, "acme", "", "`URL` of the ACME directory to order the certificate from")
	f.String("acme-ca", "", "PEM `FILE` with the root CA for the ACME server's certificate (default: public root CAs)")
	f.BoolVar(&acme.AcceptTerms, "accept-terms", false, "accept the ACME CA's terms of service")
	f.StringVar(&acme.Email, "email", "", "contact email `ADDRESS` for the ACME account")
	f.StringVar(&acme.EabKeyId, "eab-id", "", "key `ID` for external account binding")
	f.String("eab-key", "", "`FILE` with the base64url HMAC key for external account binding")
	return withOutputFlag(c)
}

// addressRequest returns the change that the command line requests, or nil if it requests no change.
func addressRequest(c command, args []string, acme *v1.AcmeSettings) (*v1.SetAddressRequest, error) {
	for _, pair := range [][2]string{
		{"cert", "key"}, {"key", "cert"}, {"acme-ca", "acme"}, {"accept-terms", "acme"}, {"email", "acme"}, {"eab-id", "acme"}, {"eab-key", "acme"},
	} {
		if c.Flags().Changed(pair[0]) && !c.Flags().Changed(pair[1]) {
			return nil, badUsage(c, "--%s requires --%s", pair[0], pair[1])
		}
	}
	switch hasCertSource := c.Flags().Changed("cert") || c.Flags().Changed("acme"); {
	case len(args) == 0 && !hasCertSource:
		return nil, nil
	case len(args) == 0 || args[0] == "":
		return nil, badInput(c, "a URL is required").WithHint("specify the external address, such as https://runink.example.com")
	case args[0] == "none" && !hasCertSource:
		return &v1.SetAddressRequest{}, nil
	}
	files, err := flagFiles(c, "cert", "key", "acme-ca", "eab-key")
	if err != nil {
		return nil, err
	}
	req := &v1.SetAddressRequest{Url: args[0], Certificate: []byte(files["cert"]), Key: []byte(files["key"])}
	if c.Flags().Changed("acme") {
		acme.Ca, acme.EabKey = files["acme-ca"], strings.TrimSpace(files["eab-key"])
		req.Acme = acme
	}
	return req, nil
}

// flagFiles reads the text file named by each of the given flags that is set, and returns the contents by flag name.
func flagFiles(c command, flags ...string) (map[string]string, error) {
	texts := map[string]string{}
	for _, name := range flags {
		f := c.Flags().Lookup(name)
		if !f.Changed {
			continue
		}
		data, err := os.ReadFile(f.Value.String())
		if err == nil && (len(data) == 0 || !utf8.Valid(data)) {
			err = fmt.Errorf("%s is empty or not a text file", f.Value)
		}
		if err != nil {
			return nil, badUsage(c, "%w", err).WithField("--" + name)
		}
		texts[name] = string(data)
	}
	return texts, nil
}

// setAddress changes the address and waits for the resulting ACME order to finish.
func setAddress(c command, client v1.ClusterServiceClient, req *v1.SetAddressRequest) (*v1.OutsideAddress, error) {
	a, err := client.SetAddress(c.Context(), req)
	if a.GetOrdering() {
		eprintf(c, "ordering a certificate from %s\n", a.GetAcmeDirectory())
	}
	for err == nil && a.GetOrdering() && a.GetFailure() == nil {
		select {
		case <-time.After(250 * time.Millisecond):
		case <-c.Context().Done():
			return nil, c.Context().Err()
		}
		a, err = client.GetAddress(c.Context(), &v1.GetAddressRequest{})
	}
	if f := a.GetFailure(); f != nil {
		return nil, errs.E(errs.Unavailable, c.CommandPath(), "the address was set, but the certificate order failed: %s", f.GetReason()).
			WithHint("%s; the cluster keeps retrying, or run `%s %s` to retry now", f.GetHint(), c.CommandPath(), a.GetUrl())
	}
	return a, err
}

func printAddress(w io.Writer, a *v1.OutsideAddress) {
	if a.GetUrl() == "" {
		row(w, "address", "none")
		return
	}
	row(w, "address", a.GetUrl())
	row(w, "web UI", a.GetUrl()+"/ui/")
	row(w, "redirect URI", a.GetUrl()+"/ui/login/back")
	if a.GetExpires() == nil {
		row(w, "certificate", "none; browsers receive the node's own certificate and show a warning")
	} else {
		row(w, "certificate issuer", a.GetIssuer())
		row(w, "certificate expires", formatTime(a.GetExpires()))
	}
	if a.GetAcmeDirectory() == "" {
		return
	}
	row(w, "ACME directory", a.GetAcmeDirectory())
	if a.GetOrdering() {
		row(w, "next order", "in progress")
	} else {
		row(w, "next order", formatTime(a.GetNextOrder()))
	}
	if f := a.GetFailure(); f != nil {
		row(w, "last order failed", formatTime(f.GetTime())+": "+f.GetReason())
		row(w, "next step", f.GetHint())
	}
}
