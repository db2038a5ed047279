package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newLLMCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "llm", Short: "Set providers of language models, and compare prompts",
		Long:    "A step with @llm asks a language model about each row. It names a provider, which is any server with OpenAI's chat protocol.",
		Example: "  runink llm provider list",
	}
	provider := &cobra.Command{
		Use: "provider", Short: "Set the servers that a herd's @llm steps ask",
		Long:    "A provider belongs to a herd. The herd's @llm steps may connect to its address without an entry in the allow-list.",
		Example: "  runink llm provider put gateway --herd analytics --url https://llm.example.org/v1",
	}
	addClientFlags(provider)
	provider.AddCommand(newProviderPutCmd(), newProviderListCmd(), newProviderDeleteCmd())
	c.AddCommand(provider, newLLMEvalCmd())
	return c
}

func needProviderHerd(c *cobra.Command, herd string) error {
	if herd != "" {
		return nil
	}
	return errs.E(errs.Invalid, c.CommandPath(), "a provider belongs to a herd").WithField("--herd").WithHint("add --herd NAME")
}

func newProviderPutCmd() *cobra.Command {
	req := &v1.PutLLMProviderRequest{}
	var ca string
	var timeout time.Duration
	c := &cobra.Command{
		Use: "put NAME", Short: "Create or replace a provider", Args: exactArgs(1, "one NAME"),
		Long: `Put replaces all settings of the provider. The key is not among them: a step gets it with @secret(PATH, as="auth").

A model needs a price only if a step has a budget in money. Only an operator can give a URL whose host is an IP address.`,
		Example: `  runink llm provider put gateway --herd analytics --url https://llm.example.org/v1 --price 'gpt-4o-mini=0.15/0.60 USD'
  runink llm provider put local --herd analytics --url job://llama:8080/v1`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) (err error) {
			if err := needProviderHerd(c, req.Herd); err != nil {
				return err
			}
			if req.Name = args[0]; timeout != 0 {
				req.Timeout = durationpb.New(timeout)
			}
			if req.Ca, err = readAuthorities(c, ca); err != nil {
				return err
			}
			p, err := v1.NewLLMServiceClient(api).PutProvider(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, p, func(w io.Writer) { printProviders(w, p) })
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Herd, "herd", "", "the herd whose steps use the provider")
	f.StringVar(&req.Url, "url", "", "what stands before /chat/completions; job://NAME:PORT/v1 for a batch job of the herd")
	f.StringArrayVar(&req.Prices, "price", nil, "what a million tokens of a model cost, as 'MODEL=INPUT/OUTPUT CURRENCY'; may be repeated")
	f.StringVar(&ca, "ca", "", "PEM file with the authorities of the server's certificate (default: those that browsers trust)")
	f.DurationVar(&timeout, "request-timeout", 0, "how long one request to the provider may take (default 2m)")
	f.BoolVar(&req.Stream, "stream", false, "have answers streamed, for gateways that close silent connections")
	addOutputFlag(c)
	return c
}

func printProviders(w io.Writer, providers ...*v1.LLMProvider) {
	row(w, "HERD", "NAME", "URL", "PRICES")
	for _, p := range providers {
		row(w, p.GetHerd(), p.GetName(), p.GetUrl(), cmp.Or(strings.Join(p.GetPrices(), ", "), "-"))
	}
}

func newProviderListCmd() *cobra.Command {
	req := &v1.ListLLMProvidersRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List providers and their prices", Args: cobra.NoArgs, Example: "  runink llm provider list --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewLLMServiceClient(api).ListProviders(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) { printProviders(w, resp.GetProviders()...) })
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "of this herd only")
	addOutputFlag(c)
	return c
}

func newProviderDeleteCmd() *cobra.Command {
	req := &v1.DeleteLLMProviderRequest{}
	c := &cobra.Command{
		Use: "delete NAME", Short: "Remove a provider", Args: exactArgs(1, "one NAME"), Example: "  runink llm provider delete gateway --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if err := needProviderHerd(c, req.Herd); err != nil {
				return err
			}
			req.Name = args[0]
			if _, err := v1.NewLLMServiceClient(api).DeleteProvider(c.Context(), req); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "provider %s of herd %s is deleted\n", req.Name, req.Herd)
			return err
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "the herd of the provider")
	return c
}
