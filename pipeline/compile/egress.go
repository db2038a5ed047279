package compile

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// egressOf reads the @egress annotations of a block. Only a Go step can have them: a connector connects to the hosts of
// its URI.
func (s *scenario) egressOf(b *block) {
	for _, m := range b.ast.Mod("egress") {
		arg := m.Positional(0)
		switch {
		case arg == nil: // reported
		case b.Kind != plan.KindStep:
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@egress on a @%s", b.Kind).
				WithHint("remove it; a source or sink connects to the host of its URI")
		case b.builtin():
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@egress on the built-in step %s, which makes no connections", b.Name).
				WithHint("put it on the Go step that connects")
		case slices.Contains(b.Egress, arg.Value.Text):
			s.diags.Add(lang.CodeDuplicate, m.Pos, m.Width(), "%s twice in a block", arg.Value.Text).WithHint("remove one of them")
		case s.address(arg.Value):
			b.Egress = append(b.Egress, arg.Value.Text)
		}
	}
	slices.Sort(b.Egress)
}

// address reports whether a value is HOST:PORT, and what is wrong with it.
func (s *scenario) address(v lang.Value) bool {
	s.params.check(s.diags, v)
	if strings.Contains(v.Text, "${") {
		return true // known when the pipeline is submitted
	}
	host, port, err := net.SplitHostPort(v.Text)
	if err == nil && host != "" && !strings.ContainsAny(host, "*/@ ") {
		if n, err := strconv.ParseUint(port, 10, 16); err == nil && n > 0 {
			return true
		}
	}
	d := s.diags.Add(lang.CodeValue, v.At(0), max(len(v.Text), 1), "%q is not HOST:PORT", v.Text)
	ports := map[string]string{"http": "80", "https": "443"}
	if u, err := url.Parse(v.Text); err == nil && ports[u.Scheme] != "" && u.Hostname() != "" {
		if u.Port() != "" {
			ports[u.Scheme] = u.Port()
		}
		d.WithHint("write @egress(%q)", net.JoinHostPort(u.Hostname(), ports[u.Scheme]))
		return false
	}
	d.WithHint("name one host and the number of a port, such as api.example.org:443")
	return false
}

// unusedEgress refuses connections that a step has no way to make.
func (s *scenario) unusedEgress() {
	for _, b := range s.blocks {
		if len(b.Egress) == 0 || b.Step == nil || b.Step.Func == "" || b.getsContext() {
			continue
		}
		m := b.ast.Mod("egress")[0]
		s.diags.Add(lang.CodeSignature, m.Pos, m.Width(), "%s cannot connect: it takes no *sdk.Context", b.Step.Func).
			WithHint("give the function a leading *sdk.Context, and connect by its method Dial")
	}
}
