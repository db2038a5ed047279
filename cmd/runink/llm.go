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
	var server serverFlags
	c := &cobra.Command{
		Use: "put NAME [-- PROGRAM [ARGUMENT]...]", Short: "Create or replace a provider", Args: checkProviderArgs,
		Long: `Put replaces all settings of the provider. The key is not among them: a step gets it with @secret(PATH, as="auth").

A model needs a price only if a step has a budget in money. Only an operator can give a URL whose host is an IP address.

Instead of --url, give a server's program after --, with its --port. The cluster runs it as a batch job of your user
when a step needs it, starts it again if it ends, and stops it after --idle. It gets only the variables of --env.`,
		Example: `  runink llm provider put gateway --herd analytics --url https://llm.example.org/v1 --price 'gpt-4o-mini=0.15/0.60 USD'
  runink llm provider put local --herd analytics --port 8080 --gpus 1 --mem 8Gi -- llama-server -m /models/small.gguf --port 8080`,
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
			if len(args) > 1 {
				if req.Program, err = server.program(c, req, args[1:]); err != nil {
					return err
				}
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
	f.StringVar(&req.Url, "url", "", "what stands before /chat/completions in the server's URLs")
	f.StringArrayVar(&req.Prices, "price", nil, "what a million tokens of a model cost, as 'MODEL=INPUT/OUTPUT CURRENCY'; may be repeated")
	f.StringVar(&ca, "ca", "", "PEM file with the authorities of the server's certificate (default: those that browsers trust)")
	f.DurationVar(&timeout, "request-timeout", 0, "how long one request to the provider may take (default 2m)")
	f.BoolVar(&req.Stream, "stream", false, "have answers streamed, for gateways that close silent connections")
	f.StringVar(&req.Options, "options", "", `JSON object with keys for each request, such as {"reasoning_effort": "low"}; null leaves a key out`)
	server.add(c)
	addOutputFlag(c)
	return c
}

func printProviders(w io.Writer, providers ...*v1.LLMProvider) {
	row(w, "HERD", "NAME", "SERVER", "PRICES", "STATE", "JOB", "OUTPUT", "REASON")
	for _, p := range providers {
		s, server, job := p.GetStatus(), p.GetUrl(), "-"
		if s != nil {
			server = p.GetProgram().GetSpec().GetCommand() + " as " + s.User
		}
		if s.GetJob() != 0 {
			job = fmt.Sprint(s.Job)
		}
		row(w, p.GetHerd(), p.GetName(), server, cmp.Or(strings.Join(p.GetPrices(), ", "), "-"), cmp.Or(s.GetState(), "-"), job, cmp.Or(s.GetOutput(), "-"), s.GetReason())
	}
}

func newProviderListCmd() *cobra.Command {
	req := &v1.ListLLMProvidersRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List providers, their prices and the state of their programs", Args: cobra.NoArgs, Example: "  runink llm provider list --herd analytics",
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
		Use: "delete NAME", Short: "Remove a provider, and stop its program", Args: exactArgs(1, "one NAME"), Example: "  runink llm provider delete gateway --herd analytics",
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
