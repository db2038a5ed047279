package llm

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// providers are by HERD/NAME.
const providers service.Table[provider] = "/llm/provider/"

type provider struct {
	Herd string `json:"herd"`
	llmhost.Provider
}

func (p *provider) key() string { return p.Herd + "/" + p.Name }

func (p *provider) api() *v1.LLMProvider {
	out := &v1.LLMProvider{Herd: p.Herd, Name: p.Name, Url: p.URL, Ca: p.CA, Stream: p.Stream, Prices: llmhost.FormatPrices(p.Prices)}
	if p.Timeout > 0 {
		out.Timeout = durationpb.New(p.Timeout)
	}
	return out
}

// PutProvider implements LLMService.
func (s *server) PutProvider(ctx context.Context, req *v1.PutLLMProviderRequest) (*v1.LLMProvider, error) {
	const op = "put provider"
	p := provider{req.GetHerd(), llmhost.Provider{
		Name: req.GetName(), URL: req.GetUrl(), CA: req.GetCa(), Stream: req.GetStream(), Timeout: req.GetTimeout().AsDuration(),
	}}
	scheme, address, err := p.Endpoint()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	// The address becomes a rule of the herd's steps, so it needs what such a rule needs.
	if rule := egress.Rule(address); scheme != llmhost.JobScheme {
		if err := rule.Check(); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithField("url")
		}
		if rule.OpensNode() && !service.CallerOf(ctx).IsOperator() {
			return nil, errs.E(errs.Denied, op, "%s is an address, which can be a service on a node", address).WithField("url").
				WithHint("ask an operator, or name the host")
		}
	}
	if p.Prices, err = llmhost.ParsePrices(req.GetPrices()); err != nil {
		return nil, errs.Wrap(op, err)
	}
	if p.CA != "" {
		if _, err := service.Roots(p.CA); err != nil {
			return nil, err
		}
	}
	if err := s.h.Propose(ctx, cmdPutProvider, p, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return p.api(), nil
}

func putProvider(tx *barn.Tx, _ barn.Meta, p provider) (any, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "provider": p.Name, "url": p.URL})
	if !identity.HerdExists(tx, p.Herd) {
		return nil, errs.E(errs.NotFound, "put provider", "there is no herd %s", p.Herd).WithField("herd").WithHint("`runink herd list` shows the herds")
	}
	return nil, providers.Put(tx, p.key(), p)
}

// ListProviders implements LLMService.
func (s *server) ListProviders(ctx context.Context, req *v1.ListLLMProvidersRequest) (*v1.ListLLMProvidersResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	out := &v1.ListLLMProvidersResponse{}
	for _, prefix := range service.CallerOf(ctx).Listed(req.GetHerd()) {
		if prefix != "" {
			prefix += "/"
		}
		some, err := providers.List(v, prefix)
		if err != nil {
			return nil, err
		}
		for _, p := range some {
			out.Providers = append(out.Providers, p.api())
		}
	}
	return out, nil
}

// DeleteProvider implements LLMService.
func (s *server) DeleteProvider(ctx context.Context, req *v1.DeleteLLMProviderRequest) (*v1.DeleteLLMProviderResponse, error) {
	p := provider{req.GetHerd(), llmhost.Provider{Name: req.GetName()}}
	return &v1.DeleteLLMProviderResponse{}, s.h.Propose(ctx, cmdDeleteProvider, p, req.GetRequestId(), nil)
}

func deleteProvider(tx *barn.Tx, _ barn.Meta, p provider) (any, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "provider": p.Name})
	if _, ok := tx.Get(string(providers) + p.key()); !ok {
		return nil, errs.E(errs.NotFound, "delete provider", "herd %s has no provider %s", p.Herd, p.Name).WithField("name").
			WithHint("`runink llm provider list` shows the providers")
	}
	providers.Delete(tx, p.key())
	return nil, nil
}

func herdInUse(tx *barn.Tx, herd string) (why string) {
	tx.Range(string(providers)+herd+"/", func(string, barn.Value) bool {
		why = "it has providers of language models"
		return false
	})
	return why
}
