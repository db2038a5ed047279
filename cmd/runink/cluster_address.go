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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newClusterAddressCmd() *cobra.Command {
	acme := &v1.AcmeSettings{}
	c := &cobra.Command{
		Use: "address [URL | none]", Short: "Show or set the outside address and its certificate", Args: cobra.MaximumNArgs(1),
		Long: `The outside address is where browsers and other systems reach the cluster. It is used for the web page, the login's
redirect URI, links in notices and the discovery document. Its name must lead to the API port of the control nodes.

The certificate comes from files (--cert, --key) or from an ACME certificate authority (--acme). With ACME the command
waits for the certificate, and the cluster renews it. A URL with the same host name and no flags keeps the certificate
settings and retries a failed order. "none" removes the address and its certificate.`,
		Example: `  runink cluster address
  runink cluster address https://runink.example.com:7460 --cert chain.pem --key key.pem
  runink cluster address https://runink.example.com --acme https://ca.example.com/directory --accept-terms
  runink cluster address none`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req, err := addressRequest(c, args, acme)
			if err != nil {
				return err
			}
			client := v1.NewClusterServiceClient(api)
			var a *v1.OutsideAddress
			if req == nil {
				a, err = client.GetAddress(c.Context(), &v1.GetAddressRequest{})
			} else {
				a, err = setAddress(c, client, req)
			}
			if err != nil {
				return err
			}
			return emit(c, a, func(w io.Writer) { printAddress(w, a) })
		}),
	}
	f := c.Flags()
	f.String("cert", "", "PEM `FILE` with the certificate and its chain")
	f.String("key", "", "PEM `FILE` with the certificate's key")
	f.StringVar(&acme.Directory, "acme", "", "`URL` of the ACME directory from which the cluster orders the certificate")
	f.String("acme-ca", "", "PEM `FILE` with the root that signed the ACME server's certificate (default: the public roots)")
	f.BoolVar(&acme.AcceptTerms, "accept-terms", false, "agree to the terms of service of the ACME authority")
	f.StringVar(&acme.Email, "email", "", "contact `ADDRESS` of the ACME account")
	f.StringVar(&acme.EabKeyId, "eab-id", "", "key `ID` of the external account binding")
	f.String("eab-key", "", "`FILE` with the HMAC key of the external account binding, in base64url")
	addOutputFlag(c)
	return c
}

// addressRequest returns the change that the command line asks for, or nil if it asks for none.
func addressRequest(c *cobra.Command, args []string, acme *v1.AcmeSettings) (*v1.SetAddressRequest, error) {
	for _, pair := range [][2]string{
		{"cert", "key"}, {"key", "cert"}, {"acme-ca", "acme"}, {"accept-terms", "acme"}, {"email", "acme"}, {"eab-id", "acme"}, {"eab-key", "acme"},
	} {
		if c.Flags().Changed(pair[0]) && !c.Flags().Changed(pair[1]) {
			return nil, errs.E(errs.Invalid, c.CommandPath(), "--%s needs --%s", pair[0], pair[1]).WithHint("see `%s --help`", c.CommandPath())
		}
	}
	switch source := c.Flags().Changed("cert") || c.Flags().Changed("acme"); {
	case len(args) == 0 && !source:
		return nil, nil
	case len(args) == 0 || args[0] == "":
		return nil, errs.E(errs.Invalid, c.CommandPath(), "the URL is missing").WithHint("give the outside address, such as https://runink.example.com")
	case args[0] == "none" && !source:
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

// flagFiles reads the text files that the given flags name, if they are set, and returns the texts by flag.
func flagFiles(c *cobra.Command, flags ...string) (map[string]string, error) {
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
			return nil, errs.E(errs.Invalid, c.CommandPath(), "%w", err).WithField("--"+name).WithHint("see `%s --help`", c.CommandPath())
		}
		texts[name] = string(data)
	}
	return texts, nil
}

// setAddress changes the address and waits for the result of the order that the change causes.
func setAddress(c *cobra.Command, client v1.ClusterServiceClient, req *v1.SetAddressRequest) (*v1.OutsideAddress, error) {
	a, err := client.SetAddress(c.Context(), req)
	if a.GetOrdering() {
		fmt.Fprintf(c.ErrOrStderr(), "ordering a certificate from %s\n", a.GetAcmeDirectory())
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
		return nil, errs.E(errs.Unavailable, c.CommandPath(), "the address is set, but ordering its certificate failed: %s", f.GetReason()).
			WithHint("%s; the cluster keeps trying, and `%s %s` tries at once", f.GetHint(), c.CommandPath(), a.GetUrl())
	}
	return a, err
}

func printAddress(w io.Writer, a *v1.OutsideAddress) {
	if a.GetUrl() == "" {
		row(w, "address", "none")
		return
	}
	row(w, "address", a.GetUrl())
	row(w, "web page", a.GetUrl()+"/ui/")
	row(w, "redirect URI", a.GetUrl()+"/ui/login/back")
	if a.GetExpires() == nil {
		row(w, "certificate", "none; browsers get the node's own certificate and warn")
	} else {
		row(w, "certificate issuer", a.GetIssuer())
		row(w, "certificate expires", when(a.GetExpires()))
	}
	if a.GetAcmeDirectory() == "" {
		return
	}
	row(w, "ACME directory", a.GetAcmeDirectory())
	if a.GetOrdering() {
		row(w, "next order", "in progress")
	} else {
		row(w, "next order", when(a.GetNextOrder()))
	}
	if f := a.GetFailure(); f != nil {
		row(w, "last order failed", when(f.GetTime())+": "+f.GetReason())
		row(w, "next step", f.GetHint())
	}
}
