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
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/llm"
)

// localHost is the host for a run on the user's machine. Its providers are configured through environment variables.
type localHost struct {
	cache
	getenv     func(string) string
	recorded   bool // the cache is a file of recorded answers
	replayOnly bool // answers are only replayed, and no requests are sent

	mu         sync.Mutex
	ledgers    map[string]*llmhost.Ledger   // keyed by block
	allowances map[string]llmhost.Allowance // keyed by block; nil before the first claim
	stateDir   string                       // directory in which allowances are persisted, if any
	attempt    string
}

func newLocalHost(getenv func(string) string, stateDir string) (host, error) {
	l := &localHost{stateDir: stateDir, attempt: rand.Text(), getenv: getenv, ledgers: map[string]*llmhost.Ledger{}}
	var err error
	if file := cmp.Or(getenv(llm.RecordVariable), getenv(llm.ReplayVariable)); file != "" {
		l.recorded, l.replayOnly = true, getenv(llm.RecordVariable) == ""
		l.cache, err = openRecording(file)
	} else {
		l.cache, err = openDirCache(getenv)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// openAI is the name of the provider that also reads the environment variables of OpenAI's own clients.
const openAI = "openai"

// OpenAIURL is the default URL of the openai provider.
const OpenAIURL = "https://api.openai.com/v1"

func envVarName(provider, setting string) string {
	return "RUNINK_LLM_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(provider)) + "_" + setting
}

func keyVariable(provider string) string {
	if provider == openAI {
		return "OPENAI_API_KEY"
	}
	return envVarName(provider, "KEY")
}

func (l *localHost) provider(_ context.Context, name string) (*llmhost.Provider, string, error) {
	return LocalProvider(l.getenv, name)
}

// LocalProvider returns a provider and its API key as configured by this machine's environment variables.
//
// Errors: NotFound if no URL is configured.
func LocalProvider(getenv func(string) string, name string) (_ *llmhost.Provider, key string, err error) {
	get := func(setting string) string { return getenv(envVarName(name, setting)) }
	errInvalid := func(setting, want string) error {
		return errs.E(errs.Invalid, "", "%s is %q, which is not %s", envVarName(name, setting), get(setting), want)
	}
	p := &llmhost.Provider{Name: name, URL: get("URL")}
	key = get("KEY")
	if name == openAI && p.URL == "" { // send OpenAI's key only where OpenAI's own clients would send it
		p.URL, key = cmp.Or(getenv("OPENAI_BASE_URL"), OpenAIURL), cmp.Or(key, getenv(keyVariable(name)))
	}
	if p.URL == "" {
		return nil, "", errs.E(errs.NotFound, "", "provider %s has no URL configured on this machine", name).
			WithHint("set %s to the server's URL, such as http://127.0.0.1:8080/v1", envVarName(name, "URL"))
	}
	if text := get("PRICES"); text != "" {
		if p.Prices, err = llmhost.ParsePrices(strings.Split(text, ",")); err != nil {
			return nil, "", errs.Wrap("read "+envVarName(name, "PRICES"), err)
		}
	}
	if p.Timeout, err = time.ParseDuration(cmp.Or(get("TIMEOUT"), "0")); err != nil || p.Timeout < 0 {
		return nil, "", errInvalid("TIMEOUT", "a duration such as 90s")
	}
	if p.Stream, err = strconv.ParseBool(cmp.Or(get("STREAM"), "false")); err != nil {
		return nil, "", errInvalid("STREAM", "true or false")
	}
	if p.Options, err = llmhost.ParseOptions(get("OPTIONS")); err != nil {
		return nil, "", errs.Wrap("read "+envVarName(name, "OPTIONS"), err)
	}
	return p, key, nil
}

func (l *localHost) hold(_ context.Context, c llmhost.Claim) (llmhost.Grant, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Per > 0 {
		return l.holdAllowance(c)
	}
	if l.ledgers[c.Block] == nil {
		l.ledgers[c.Block] = &llmhost.Ledger{}
	}
	return l.ledgers[c.Block].Hold("", 0, c), nil
}

func (l *localHost) holdAllowance(c llmhost.Claim) (llmhost.Grant, error) {
	file := filepath.Join(l.stateDir, "budgets.json")
	if l.allowances == nil && l.stateDir != "" {
		text, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(text, &l.allowances)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			l.allowances = nil
			return llmhost.Grant{}, errs.E(errs.Corrupt, "read "+file, "%w", err).WithHint("remove the file, which resets the budget for the current period")
		}
	}
	mapsx.Init(&l.allowances)
	a := l.allowances[c.Block]
	g := a.Hold(time.Now(), l.attempt, c)
	l.allowances[c.Block] = a
	if l.stateDir == "" {
		return g, nil
	}
	text, err := json.Marshal(l.allowances)
	if err != nil {
		return g, err
	}
	return g, fsx.WriteFileAtomic(file, text, 0o600)
}

func (*localHost) priceHint(provider, model string) string {
	return fmt.Sprintf("set the price with %s='%s=0.15/0.60 USD'", envVarName(provider, "PRICES"), model)
}
