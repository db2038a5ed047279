package sdk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
)

// Context is what a step may use beside its rows. All methods may be called from several
// goroutines.
type Context struct {
	context.Context

	log     *slog.Logger
	params  map[string]string
	secrets map[string]string
	files   map[string]string // of secrets, by path
	egress  []string          // what dial may connect to
	dial    DialFunc

	audiences []string // that token may be asked for
	token     func(audience string) (string, error)

	metrics  *metrics
	annotate func(Annotation) error
}

// NewContext makes a context. The engine calls it; tests of steps may.
func NewContext(ctx context.Context, log *slog.Logger, params, secrets map[string]string) *Context {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Context{
		Context: ctx, log: log, params: params, secrets: secrets,
		metrics: &metrics{counters: map[string]*Counter{}, histograms: map[string]*Histogram{}},
	}
}

// Log returns the logger of the slice.
func (c *Context) Log() *slog.Logger { return c.log }

// Param returns a run parameter as text, after defaults were applied.
func (c *Context) Param(name string) (string, bool) {
	v, ok := c.params[name]
	return v, ok
}

// ErrNoSecret is the error of a secret that the step's block does not name.
var ErrNoSecret = errors.New("the block does not name this secret")

// Secret returns the value of a secret, byte for byte as it was stored, however @secret
// delivers it. name is its path. Never log it.
//
// Errors: ErrNoSecret if the block has no @secret of that path.
func (c *Context) Secret(name string) (string, error) {
	if v, ok := c.secrets[name]; ok {
		return v, nil
	}
	file, err := c.SecretFile(name)
	if err != nil {
		return "", fmt.Errorf("secret %q: %w; add @secret(%q). In runink test, no step has secrets", name, ErrNoSecret, name)
	}
	v, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("secret %q: %w", name, err)
	}
	return string(v), nil
}

// SecretFile returns the path of the file that holds a secret delivered with as="file". It is
// readable by this process only, read-only, and gone when the slice ends.
//
// Errors: ErrNoSecret if the block has no @secret of that path with as="file".
func (c *Context) SecretFile(name string) (string, error) {
	if f, ok := c.files[name]; ok {
		return f, nil
	}
	return "", fmt.Errorf("file of secret %q: %w; add @secret(%q, as=\"file\")", name, ErrNoSecret, name)
}

// WithSecretFiles returns c after noting the files of its secrets, by path. The engine calls
// it before any step runs; tests of steps may.
func (c *Context) WithSecretFiles(files map[string]string) *Context {
	c.files = files
	return c
}
