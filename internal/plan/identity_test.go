package plan

import (
	"strings"
	"testing"
)

func TestAdopt(t *testing.T) {
	// The first word is the source, and the others are sinks. A leading @ stands for @name.
	identity := func(text string) *Identity {
		text, named := strings.CutPrefix(text, "@")
		p, kind := &Plan{Named: named}, KindSource
		for i, word := range strings.Fields(text) {
			server, table, _ := strings.Cut(word, "/")
			table, query, _ := strings.Cut(table, "?")
			c := &ConnectorInfo{Namespace: "postgres://" + server, Name: table, Options: map[string]string{"query": query}}
			p.Blocks = append(p.Blocks, Block{Name: string(rune('a' + i)), Kind: kind, Connector: c})
			kind = KindSink
		}
		return p.Identity()
	}
	for _, c := range []struct{ saved, current, dropped, want string }{
		{"h/s h/t", "h/s h/t", "", "silent"},
		{"h/s h/t h/u", "@h/s h/u h/t", "", "silent"},
		{"h/s h/t", "h/x h/t", "a", "silent"},
		{"h/s h/t", "h/s h/x", "a", "refused"},
		{"h/s h/t", "h/x h/t", "", "refused"},
		{"h/s h/t", "h/t h/s", "", "refused"},
		{"h/s h/t", "g/s h/t", "", "refused"},
		{"h/db?1 h/t", "h/db?2 h/t", "", "refused"},
		{"@h/s h/t", "h/s h/x", "", "refused"},
		{"@h/s h/t", "@h/x h/y", "", "refused"},
		{"h/s h/t", "h/s h/t h/u", "", "warned"},
		{"h/s h/t h/u", "h/s h/t", "", "warned"},
		{"h/s h/t", "@h/x h/y", "", "warned"},
		{"@h/s h/t", "@g/s g/t", "", "warned"},
	} {
		warning, refusal := identity(c.current).Adopt(Adoption{Saved: identity(c.saved), Dropped: []string{c.dropped}})
		got := "silent"
		if refusal != nil && strings.Contains(refusal.Hint, "@name") {
			got = "refused"
		} else if warning != "" {
			got = "warned"
		}
		if got != c.want {
			t.Errorf("%+v: got warning %q and error %v", c, warning, refusal)
		}
	}
	if warning, refusal := identity("h/s h/t").Adopt(Adoption{}); refusal != nil || !strings.Contains(warning, "@name") {
		t.Errorf("state without an identity: got warning %q and error %v", warning, refusal)
	}
}
