package main

import (
	"strings"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/plan"
)

// localSecrets is like clibase.ResolveSecrets, but takes the values of --secret.
func localSecrets(p *plan.Plan, flags []string, lookup func(string) (string, bool)) (map[string][]byte, error) {
	fromFlags, err := clibase.SecretFlags(flags)
	if err != nil {
		return nil, err
	}
	return clibase.ResolveSecrets(p, fromFlags, lookup)
}

// withoutSecrets removes the RUNINK_SECRET_… variables from env. The pipeline's process receives the secrets that
// it uses through a pipe instead.
func withoutSecrets(env []string) []string {
	var out []string
	for _, e := range env {
		if !strings.HasPrefix(e, plan.SecretPrefix) {
			out = append(out, e)
		}
	}
	return out
}
