package connect

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/runink/runink/sdk/connector"
)

// FactCache remembers the facts of sinks, because a file may be compiled several times and each request starts a process.
// It does not remember those of a source, whose process is needed for sampling anyway.
type FactCache map[string]connector.Facts

// Facts is like the function Facts. The caller may modify the result's options.
func (c FactCache) Facts(ctx context.Context, e connector.Endpoint) (f connector.Facts, err error) {
	key, err := json.Marshal(e)
	if err != nil {
		return f, err
	}
	f, ok := c[string(key)]
	if !ok {
		if f, err = Facts(ctx, e); err == nil && e.Sink {
			c[string(key)] = f
		}
	}
	f.Options = maps.Clone(f.Options)
	return f, err
}
