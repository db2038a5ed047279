package llmhost

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
)

// DefaultTimeout bounds a request where the provider sets no limit.
const DefaultTimeout = 2 * time.Minute

// The defaults of a provider with a program.
const (
	DefaultPath         = "/v1"
	DefaultIdle         = 5 * time.Minute
	DefaultStartTimeout = 10 * time.Minute
)

// Provider is a server with OpenAI's chat protocol.
type Provider struct {
	Name    string           `json:"name"`
	URL     string           `json:"url"`              // what stands before /chat/completions
	CA      string           `json:"ca,omitempty"`     // PEM; empty: the authorities that browsers trust
	Prices  map[string]Price `json:"prices,omitempty"` // by model
	Timeout time.Duration    `json:"timeout,omitempty"`
	Stream  bool             `json:"stream,omitempty"`
	Options Options          `json:"options,omitempty"`
	// Program is set if the cluster runs the server, and the URL is then the one inside its job. The value is random. It
	// changes with the command, so that the cache keeps the answers of two programs apart.
	Program string `json:"program,omitempty"`
	// StartTimeout is how long the program may take to start.
	StartTimeout time.Duration `json:"start_timeout,omitempty"`
}

// ProgramSuffix ends the Target of a provider with a program.
const ProgramSuffix = "@program"

// Target is the name by which a step connects to the provider. It tells the leader what kind of server the step expects,
// so that a step never sends to a URL what it meant for a program: that is without TLS.
func (p *Provider) Target() string {
	if p.Program != "" {
		return p.Name + ProgramSuffix
	}
	return p.Name
}

// CheckPrice refuses a budget in money if the model has no price in that currency. setPrice is the hint how to give it one.
func (p *Provider) CheckPrice(model string, budget Amount, setPrice string) error {
	if budget.Unit == Tokens || budget.Unit == p.Prices[model].Currency {
		return nil
	}
	return errs.E(errs.Invalid, "", "the budget is %s, and model %s:%s has no price in %s", budget, p.Name, model, budget.Unit).
		WithHint(`%s, or give the budget in tokens, as in budget="200000 tokens"`, setPrice)
}

// PriceHint says how a model gets a price on a cluster.
func PriceHint(provider, model string) string {
	return fmt.Sprintf("an admin repeats `runink llm provider put %s` with --price '%s=0.15/0.60 USD'", provider, model)
}

// Endpoint returns the host and port of the provider's URL.
//
// Errors: Invalid, which does not quote the URL, because a wrong one may hold a password.
func (p *Provider) Endpoint() (address string, err error) {
	bad := func(why string) (string, error) {
		return "", errs.E(errs.Invalid, "", "the URL of provider %s %s", p.Name, why).WithHint("write it like https://HOST/v1")
	}
	u, err := url.Parse(p.URL)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return bad("is not an http or https URL")
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return bad("has a user, a query or a fragment")
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return bad("needs a port from 1 to 65535")
	}
	return net.JoinHostPort(u.Hostname(), port), nil
}
