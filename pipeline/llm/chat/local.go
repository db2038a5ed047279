package chat

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
)

// local is the host of a run on the user's machine. Its providers are in variables.
type local struct {
	cache
	getenv   func(string) string
	recorded bool // the cache is a file of recorded answers
	replays  bool // and no request is sent

	mu         sync.Mutex
	ledgers    map[string]*llmhost.Ledger   // by block
	allowances map[string]llmhost.Allowance // by block; nil before the first claim
	state      string                       // the folder that keeps them, if any
	attempt    string
}

func newLocal(getenv func(string) string, state string) (host, error) {
	l := &local{state: state, attempt: rand.Text(), getenv: getenv, ledgers: map[string]*llmhost.Ledger{}}
	var err error
	if file := cmp.Or(getenv(llm.RecordVariable), getenv(llm.ReplayVariable)); file != "" {
		l.recorded, l.replays = true, getenv(llm.RecordVariable) == ""
		l.cache, err = openRecording(file)
	} else {
		l.cache, err = openFolder(getenv)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// openAI is the provider that also takes the variables of OpenAI's own clients.
const openAI = "openai"

// OpenAIURL is that provider's address if no variable gives one.
const OpenAIURL = "https://api.openai.com/v1"

func variable(provider, setting string) string {
	return "RUNINK_LLM_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(provider)) + "_" + setting
}

func keyVariable(provider string) string {
	if provider == openAI {
		return "OPENAI_API_KEY"
	}
	return variable(provider, "KEY")
}

func (l *local) provider(_ context.Context, name string) (*llmhost.Provider, string, error) {
	return LocalProvider(l.getenv, name)
}

// LocalProvider returns a provider and its key as the variables of this machine give them.
//
// Errors: NotFound if they give no address.
func LocalProvider(getenv func(string) string, name string) (_ *llmhost.Provider, key string, err error) {
	get := func(setting string) string { return getenv(variable(name, setting)) }
	bad := func(setting, want string) error {
		return errs.E(errs.Invalid, "", "%s is %q, which is not %s", variable(name, setting), get(setting), want)
	}
	p := &llmhost.Provider{Name: name, URL: get("URL")}
	key = get("KEY")
	if name == openAI && p.URL == "" { // OpenAI's key goes only where OpenAI's clients would send it
		p.URL, key = cmp.Or(getenv("OPENAI_BASE_URL"), OpenAIURL), cmp.Or(key, getenv(keyVariable(name)))
	}
	if p.URL == "" {
		return nil, "", errs.E(errs.NotFound, "", "provider %s has no address on this machine", name).
			WithHint("set %s to the server's URL, such as http://127.0.0.1:8080/v1", variable(name, "URL"))
	}
	if text := get("PRICES"); text != "" {
		if p.Prices, err = llmhost.ParsePrices(strings.Split(text, ",")); err != nil {
			return nil, "", errs.Wrap("read "+variable(name, "PRICES"), err)
		}
	}
	if p.Timeout, err = time.ParseDuration(cmp.Or(get("TIMEOUT"), "0")); err != nil || p.Timeout < 0 {
		return nil, "", bad("TIMEOUT", "a duration such as 90s")
	}
	if p.Stream, err = strconv.ParseBool(cmp.Or(get("STREAM"), "false")); err != nil {
		return nil, "", bad("STREAM", "true or false")
	}
	if p.Options, err = llmhost.ParseOptions(get("OPTIONS")); err != nil {
		return nil, "", errs.Wrap("read "+variable(name, "OPTIONS"), err)
	}
	return p, key, nil
}

func (l *local) hold(_ context.Context, c llmhost.Claim) (llmhost.Grant, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Per > 0 {
		return l.allow(c)
	}
	if l.ledgers[c.Block] == nil {
		l.ledgers[c.Block] = &llmhost.Ledger{}
	}
	return l.ledgers[c.Block].Hold("", 0, c), nil
}

func (l *local) allow(c llmhost.Claim) (llmhost.Grant, error) {
	file := filepath.Join(l.state, "budgets.json")
	if l.allowances == nil && l.state != "" {
		text, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(text, &l.allowances)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			l.allowances = nil
			return llmhost.Grant{}, errs.E(errs.Corrupt, "read "+file, "%w", err).WithHint("remove the file; the present period then has its whole budget again")
		}
	}
	if l.allowances == nil {
		l.allowances = map[string]llmhost.Allowance{}
	}
	a := l.allowances[c.Block]
	g := a.Hold(time.Now(), l.attempt, c)
	if l.allowances[c.Block] = a; l.state == "" {
		return g, nil
	}
	text, err := json.Marshal(l.allowances)
	if err != nil {
		return g, err
	}
	return g, fsx.WriteFileAtomic(file, text, 0o600)
}

func (*local) priceHint(provider, model string) string {
	return fmt.Sprintf("set the price with %s='%s=0.15/0.60 USD'", variable(provider, "PRICES"), model)
}
