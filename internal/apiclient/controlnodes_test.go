package apiclient

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/trust/pki"
)

func TestLearnedControlNodesSurviveRestart(t *testing.T) {
	for name, c := range map[string]struct {
		configured, admitted, file string
		learned                    []string
		want                       string
	}{
		"state of release 0.4":      {configured: "a", admitted: "a b", want: "a b"},
		"a response without a list": {configured: "a", learned: []string{"a b", ""}, want: "a b"},
		"all replaced":              {configured: "a", admitted: "a b", learned: []string{"b c", "c d"}, want: "c d a"},
		"a load balancer is first":  {configured: "balancer", learned: []string{"a", "b"}, want: "balancer b"},
		"an address is used again":  {configured: "b", learned: []string{"b", "a", "a b"}, want: "b a"},
		"a damaged list is ignored": {configured: "a", admitted: "b", file: "{", want: "a b"},
		"a damaged list is renewed": {configured: "a", file: "{", learned: []string{"c"}, want: "a c"},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			cfg := Config{Addresses: strings.Fields(c.configured), Store: pki.NodeDir(t.TempDir())}
			if c.admitted != "" {
				must(cfg.Store.SaveMember(pki.Member{API: strings.Fields(c.admitted)}))
			}
			if c.file != "" {
				must(os.WriteFile(cfg.Store.Path("control-nodes.json"), []byte(c.file), 0o600))
			}
			first, err := New(cfg)
			must(err)
			for _, list := range c.learned {
				first.LearnControlNodes(strings.Fields(list))
			}
			restarted, err := New(cfg)
			must(err)
			if want := strings.Fields(c.want); !slices.Equal(first.addresses(), want) || !slices.Equal(restarted.addresses(), want) {
				t.Errorf("addresses = %v, and %v after a restart; want %v", first.addresses(), restarted.addresses(), want)
			}
		})
	}
}
