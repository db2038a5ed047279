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
)

func newLLMCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "llm", Short: "Manage language model providers and evaluate prompts",
		Long: `A step with @llm sends each row to a language model. The step specifies a provider, which can be any
server that implements the OpenAI chat completions API.`,
		Example: "  runink llm provider list",
	}
	provider := clientGroup(&cobra.Command{
		Use: "provider", Short: "Manage the model providers for a herd's @llm steps",
		Long: `A provider belongs to a herd. The herd's @llm steps can connect to the provider's address without an
entry in the egress allow-list.`,
		Example: "  runink llm provider put gateway --herd analytics --url https://llm.example.org/v1",
	}, newProviderPutCmd(), newProviderListCmd(), newProviderDeleteCmd())
	c.AddCommand(provider, newLLMEvalCmd())
	return c
}

func requireProviderHerd(c command, herd string) error {
	if herd != "" {
		return nil
	}
	return badInput(c, "a herd is required").WithField("--herd").WithHint("add --herd NAME")
}

func newProviderPutCmd() *cobra.Command {
	req := &v1.PutLLMProviderRequest{}
	var ca string
	var timeout time.Duration
	var server serverFlags
	c := &cobra.Command{
		Use: "put NAME [-- PROGRAM [ARGUMENT]...]", Short: "Create or replace a provider", Args: checkProviderArgs,
		Long: `Create a provider or replace all of its settings. The API key is not a provider setting: a step receives
it through @secret(PATH, as="auth"). A model needs a price only if a step has a monetary budget. Only an
operator can set a URL whose host is an IP address.

Instead of --url, you can specify a server program after --, along with its --port. The cluster runs the
program as one of your batch jobs when a step needs it, restarts it if it exits, and stops it after the
--idle time. The program receives only the environment variables given with --env.`,
		Example: `  runink llm provider put gateway --herd analytics --url https://llm.example.org/v1 --price 'gpt-4o-mini=0.15/0.60 USD'
  runink llm provider put local --herd analytics --port 8080 --gpus 1 --mem 8Gi -- llama-server -m /models/small.gguf --port 8080`,
		RunE: withAPI(func(c *clusterCmd) (err error) {
			if err := requireProviderHerd(c, req.Herd); err != nil {
				return err
			}
			req.Name = c.args[0]
			if timeout != 0 {
				req.Timeout = durationpb.New(timeout)
			}
			if req.Ca, err = readCAFile(c, ca); err != nil {
				return err
			}
			if len(c.args) > 1 {
				if req.Program, err = server.program(c, req, c.args[1:]); err != nil {
					return err
				}
			}
			return emitReply(c, v1.NewLLMServiceClient(c).PutProvider, req, func(w io.Writer, p *v1.LLMProvider) { printProviders(w, p) })
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Herd, "herd", "", "herd whose steps use the provider")
	f.StringVar(&req.Url, "url", "", "base URL of the API (the part before /chat/completions)")
	f.StringArrayVar(&req.Prices, "price", nil, "price per million tokens, as 'MODEL=INPUT/OUTPUT CURRENCY' (repeatable)")
	f.StringVar(&ca, "ca", "", "PEM file with the CAs for the server certificate (default: public root CAs)")
	f.DurationVar(&timeout, "request-timeout", 0, "timeout for each request to the provider (default 2m)")
	f.BoolVar(&req.Stream, "stream", false, "request streamed responses, for gateways that close idle connections")
	f.StringVar(&req.Options, "options", "", `JSON object merged into each request, such as {"reasoning_effort": "low"}; null removes a key`)
	server.add(c)
	return withOutputFlag(c)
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
		Use: "list", Short: "List providers with their prices and program status", Args: cobra.NoArgs, Example: "  runink llm provider list --herd analytics",
		RunE: replyPrinter(v1.NewLLMServiceClient, v1.LLMServiceClient.ListProviders, req,
			func(w io.Writer, resp *v1.ListLLMProvidersResponse) { printProviders(w, resp.GetProviders()...) }),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func newProviderDeleteCmd() *cobra.Command {
	req := &v1.DeleteLLMProviderRequest{}
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a provider and stop its program", Args: exactArgs(1, "one NAME"), Example: "  runink llm provider delete gateway --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			if err := requireProviderHerd(c, req.Herd); err != nil {
				return err
			}
			req.Name = c.args[0]
			if err := invoke(c, v1.NewLLMServiceClient(c).DeleteProvider, req); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "deleted provider %s from herd %s\n", req.Name, req.Herd)
			return err
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the provider belongs to")
	return c
}
