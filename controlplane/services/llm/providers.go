package llm

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/trust/authorities"
)

// providers holds the language model providers, keyed by HERD/NAME.
const providers barn.Table[provider] = "/llm/provider/"

type provider struct {
	Herd string `json:"herd"`
	llmhost.Provider
}

func (p *provider) key() string { return p.Herd + "/" + p.Name }

func (s *server) describeProvider(v barn.View, p *provider) (*v1.LLMProvider, error) {
	out := &v1.LLMProvider{Herd: p.Herd, Name: p.Name, Ca: p.CA, Stream: p.Stream, Prices: llmhost.FormatPrices(p.Prices), Options: p.Options.String()}
	if p.Timeout > 0 {
		out.Timeout = durationpb.New(p.Timeout)
	}
	if p.Program == "" {
		out.Url = p.URL
		return out, nil
	}
	h, _, err := hostings.Get(v, p.key())
	if err != nil || h.Program == nil {
		return out, err
	}
	j, err := s.jobs.Status(v, h.Job)
	out.Program, out.Status = h.Program.toAPI(), h.status(j)
	return out, err
}

func findProvider(r barn.Reader, herd, name string) (*llmhost.Provider, error) {
	p, ok, err := providers.Get(r, herd+"/"+name)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "", "herd %s has no provider %s", herd, name).
			WithHint("ask an admin to add it with `runink llm provider put %s --herd %s --url URL`", name, herd)
	}
	return &p.Provider, err
}

// putPayload is the payload of cmdPutProvider.
type putPayload struct {
	provider
	HostedProgram *program           `json:"runs,omitempty"`
	Script        secrets.Attachment `json:"script,omitzero"`
}

// PutProvider implements LLMService.
func (s *server) PutProvider(ctx context.Context, req *v1.PutLLMProviderRequest) (_ *v1.LLMProvider, err error) {
	const op = "put provider"
	p := &putPayload{provider: provider{req.GetHerd(), llmhost.Provider{
		Name: req.GetName(), URL: req.GetUrl(), CA: req.GetCa(), Stream: req.GetStream(), Timeout: req.GetTimeout().AsDuration(),
	}}}
	if p.Prices, err = llmhost.ParsePrices(req.GetPrices()); err != nil {
		return nil, errs.Wrap(op, err)
	}
	if p.Options, err = llmhost.ParseOptions(req.GetOptions()); err != nil {
		return nil, errs.Wrap(op, err)
	}
	switch {
	case (p.URL == "") == (req.GetProgram() == nil):
		err = errs.E(errs.Invalid, "", "a provider requires either a URL or a program").WithField("url").WithHint("specify exactly one of them")
	case p.URL != "":
		err = checkServer(service.CallerOf(ctx), &p.Provider)
	case p.CA != "":
		err = errs.E(errs.Invalid, "", "a program does not use a CA, because it is reached without TLS through the cluster's own connections").WithField("ca").WithHint("omit the CA")
	default:
		err = s.acceptProgram(ctx, p, req.GetProgram())
	}
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	kind := cmdPutProvider
	if len(p.Options) > 0 {
		kind = cmdPutWithOptions
	}
	if err := s.h.Propose(ctx, kind, p, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil, err
	}
	return s.describeProvider(v, &p.provider)
}

// checkServer validates a provider that has a URL. The URL's address becomes an egress rule for the herd's steps, so
// it must meet the same requirements as any other egress rule.
func checkServer(caller service.Caller, p *llmhost.Provider) error {
	address, err := p.Endpoint()
	if err != nil {
		return err
	}
	rule := egress.Rule(address)
	if err := rule.Check(); err != nil {
		return errs.E(errs.Invalid, "", "%w", err).WithField("url")
	}
	if rule.IsSingleIP() && !caller.IsOperator() {
		return errs.E(errs.Denied, "", "%s is an IP address, which could belong to a service on a node", address).WithField("url").
			WithHint("use a host name, or ask an operator")
	}
	if p.CA != "" {
		_, err = authorities.Pool(p.CA)
	}
	return err
}

func (c commands) putProvider(tx *barn.Tx, m barn.Meta, p putPayload) (any, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "provider": p.Name})
	if !identity.HerdExists(tx, p.Herd) {
		return nil, errs.E(errs.NotFound, "put provider", "herd %s not found", p.Herd).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	if p.HostedProgram == nil {
		tx.Audit(map[string]string{"url": p.URL})
	} else {
		tx.Audit(map[string]string{"program": p.HostedProgram.Spec.Command, "user": p.HostedProgram.Owner.User})
	}
	return nil, cmp.Or(c.setProgram(tx, m, p), providers.Put(tx, p.key(), p.provider))
}

// ListProviders implements LLMService.
func (s *server) ListProviders(ctx context.Context, req *v1.ListLLMProvidersRequest) (*v1.ListLLMProvidersResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	out := &v1.ListLLMProvidersResponse{}
	for _, prefix := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		if prefix != "" {
			prefix += "/"
		}
		list, err := providers.List(v, prefix)
		if err != nil {
			return nil, err
		}
		for _, p := range list {
			described, err := s.describeProvider(v, &p)
			if err != nil {
				return nil, err
			}
			out.Providers = append(out.Providers, described)
		}
	}
	return out, nil
}

// DeleteProvider implements LLMService.
func (s *server) DeleteProvider(ctx context.Context, req *v1.DeleteLLMProviderRequest) (*v1.DeleteLLMProviderResponse, error) {
	p := provider{req.GetHerd(), llmhost.Provider{Name: req.GetName()}}
	return &v1.DeleteLLMProviderResponse{}, s.h.Propose(ctx, cmdDeleteProvider, p, req.GetRequestId(), nil)
}

func (c commands) deleteProvider(tx *barn.Tx, m barn.Meta, p provider) (any, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "provider": p.Name})
	if _, ok := tx.Get(string(providers) + p.key()); !ok {
		return nil, errs.E(errs.NotFound, "delete provider", "herd %s has no provider %s", p.Herd, p.Name).WithField("name").
			WithHint("list the providers with `runink llm provider list`")
	}
	providers.Delete(tx, p.key())
	return nil, c.setProgram(tx, m, putPayload{provider: p})
}

func herdInUse(tx *barn.Tx, herd string) (reasons []string) {
	if barn.Any(tx, string(providers)+herd+"/") {
		reasons = []string{"it has language model providers"}
	}
	return reasons
}
