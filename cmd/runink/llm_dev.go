package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/llm/chat"
)

// putProviders configures the dev cluster with the providers and keys that a local run of the pipeline would use.
func (d *devCluster) putProviders(ctx context.Context, file, herd string) error {
	r, err := compileForCluster(ctx, io.Discard, file)
	if err != nil {
		return err
	}
	for _, p := range r.Plans {
		for i := range p.Blocks {
			if b := &p.Blocks[i]; b.UsesLLM() {
				if err := d.putProvider(ctx, b, herd); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (d *devCluster) putProvider(ctx context.Context, b *plan.Block, herd string) error {
	p, key, err := chat.LocalProvider(os.Getenv, b.Step.LLM.Provider)
	if errors.Is(err, errs.NotFound) || err == nil && p.URL == chat.OpenAIURL && key == "" {
		return nil // not an error yet: a cluster resumed with --keep may already have the provider, and if not, the run reports it
	}
	if err != nil {
		return err
	}
	address, err := p.Endpoint()
	if err != nil {
		return err
	}
	put := []string{"llm", "provider", "put", p.Name, "--herd", herd, "--url", p.URL, "--request-timeout", p.Timeout.String(), fmt.Sprint("--stream=", p.Stream), "--options", p.Options.String()}
	for _, price := range llmhost.FormatPrices(p.Prices) {
		put = append(put, "--price", price)
	}
	if _, err := d.captureCommand(ctx, put...); err != nil {
		return err
	}
	if port, ok := strings.CutPrefix(address, "localhost:"); ok { // local services can be allowed only by IP address
		if _, err := d.captureCommand(ctx, "herd", "egress", "allow", herd, net.JoinHostPort("127.0.0.1", port), net.JoinHostPort("::1", port)); err != nil {
			return err
		}
	}
	eprintf(d.c, "provider %s of herd %s is %s\n", p.Name, herd, p.URL)
	if key == "" || b.Auth() == "" {
		return nil
	}
	root := newRootCmd()
	root.SetArgs([]string{"secret", "put", "--herd", herd, b.Auth()})
	root.SetIn(strings.NewReader(key))
	root.SetOut(d.c.ErrOrStderr())
	return root.ExecuteContext(ctx)
}
