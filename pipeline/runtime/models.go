package runtime

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk/connector"
)

// noModels is the llm.Session for a binary without model support, and for a slice without an @llm step.
type noModels struct{}

// Open implements llm.Models.
func (noModels) Open(context.Context, llm.Task) (llm.Step, error) {
	return nil, errs.E(errs.Unimplemented, "query model", "this binary cannot connect to language models").WithHint("upgrade all nodes in the cluster to the same version")
}

// Close implements llm.Session.
func (noModels) Close() error { return nil }

// localModels returns the session for the @llm steps of a local run.
func (b Bundle) localModels(secrets map[string]string, state string) llm.Session {
	if b.Models == nil {
		return noModels{}
	}
	return b.Models(llm.Setup{Secrets: secrets, StateDir: state, Note: func(block, text string) { fmt.Fprintf(os.Stderr, "%s: %s\n", block, text) }})
}

// models returns the session for the slice's @llm step, which connects through the node.
func (s *slice) models() (llm.Session, error) {
	planned := s.plan.FindSlice(plannedName(s.spec))
	if s.cfg.Models == nil || s.spec.Egress == 0 || planned == nil ||
		!slices.ContainsFunc(planned.Blocks, func(name string) bool { return s.plan.Find(name).UsesLLM() }) {
		return noModels{}, nil
	}
	dial, err := dialerFromDup(s.spec.Egress)
	if err != nil {
		return nil, errs.E(errs.Internal, "connect to the node", "%w", err)
	}
	setup := llm.Setup{
		Secrets: map[string]string{}, Dial: dial, TimeScale: s.spec.TimeScale,
		Note: func(block, text string) { s.log.Info(text, "block", block) },
	}
	for path, value := range s.spec.Auth {
		setup.Secrets[path] = string(value)
	}
	return s.cfg.Models(setup), nil
}

// dialerFromDup returns a dial function that uses a duplicate of fd, so that the slice's connectors can still use
// the original.
func dialerFromDup(fd int) (func(context.Context, string, string) (net.Conn, error), error) {
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return connector.Through(dup)
}
