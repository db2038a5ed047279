package access

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseEgress parses the @egress annotations of a block. Only steps with user code can have them. A connector needs
// none, because its hosts are taken from its URI.
func parseEgress(g *graph.Graph, b *graph.Block) {
	for _, m := range b.AST.Mod("egress") {
		arg := m.Positional(0)
		switch {
		case arg == nil: // already reported
		case b.Kind != plan.KindStep:
			g.Diags.AddAt(lang.CodeMisplaced, m, "@egress is not allowed on a @%s", b.Kind).
				WithHint("remove it; a source or sink connects to the host in its URI")
		case b.IsBuiltin() && !b.IsExternal():
			g.Diags.AddAt(lang.CodeMisplaced, m, "@egress is not allowed on built-in step %s, which makes no connections", b.Name).
				WithHint("move it to the Go step that connects")
		case slices.Contains(b.Egress, arg.Value.Text):
			g.Diags.AddAt(lang.CodeDuplicate, m, "duplicate @egress address %s", arg.Value.Text).WithHint("remove one of them")
		case checkAddress(g, arg.Value):
			b.Egress = append(b.Egress, arg.Value.Text)
		}
	}
	slices.Sort(b.Egress)
}

// checkAddress reports whether v has the form HOST:PORT, and adds a diagnostic if it does not.
func checkAddress(g *graph.Graph, v lang.Value) bool {
	g.Params.Check(g.Diags, v)
	if strings.Contains(v.Text, "${") {
		return true // the value is not known until the pipeline is submitted
	}
	host, port, err := net.SplitHostPort(v.Text)
	if err == nil && host != "" && !strings.ContainsAny(host, "*/@ ") {
		if n, err := strconv.ParseUint(port, 10, 16); err == nil && n > 0 {
			return true
		}
	}
	d := g.Diags.AddAtText(lang.CodeValue, v, "invalid address %q: expected HOST:PORT", v.Text)
	ports := map[string]string{"http": "80", "https": "443"}
	if u, err := url.Parse(v.Text); err == nil && ports[u.Scheme] != "" && u.Hostname() != "" {
		if u.Port() != "" {
			ports[u.Scheme] = u.Port()
		}
		d.WithHint("write @egress(%q)", net.JoinHostPort(u.Hostname(), ports[u.Scheme]))
		return false
	}
	d.WithHint("specify one host and a port number, such as api.example.org:443")
	return false
}

// checkEgressUsable rejects @egress on a step that has no way to open a connection.
func checkEgressUsable(g *graph.Graph) {
	for _, b := range g.Blocks {
		if len(b.Egress) == 0 || b.Step == nil || b.Step.Func == "" || b.GetsContext() {
			continue
		}
		m := b.AST.Mod("egress")[0]
		g.Diags.AddAt(lang.CodeSignature, m, "%s cannot open connections because it has no *sdk.Context parameter", b.Step.Func).
			WithHint("add a *sdk.Context as the first parameter and call its Dial method")
	}
}
