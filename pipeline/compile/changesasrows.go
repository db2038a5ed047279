package compile

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
)

// A pipeline that ignores the operation column of a CDC source reads that source as a table. Release 0.3 took each
// change for a new row instead, which is right for a table that only grows. If its language version allows it, a
// pipeline keeps that meaning when its checkpoint was written with it, or when it cannot run with the other.

// changeReader is a scenario that may have either meaning, as compiled with tables.
type changeReader struct {
	*scenario
	index  int
	failed bool
}

// mayReadChangesAsRows reports whether the resolved scenario is a changeReader.
func (s *scenario) mayReadChangesAsRows() bool {
	hasChanges := slices.ContainsFunc(s.Blocks, func(b *graph.Block) bool { return b.Operation != "" })
	return hasChanges && s.Language.AllowsChangesAsRows && !s.hasQuery && !s.resumesWith(plan.SavedAsTable)
}

// resumesWith reports whether the checkpoint holds any CDC source in the given way.
func (s *scenario) resumesWith(saved plan.SavedAs) bool {
	return slices.ContainsFunc(s.Blocks, func(b *graph.Block) bool {
		return b.Operation != "" && s.previousSource(b).SavedAs == saved
	})
}

// sinksAcceptOnly reports whether an external system refuses the operation column that a sink gets in tables, but
// accepts the sink's columns in rows. It connects to the systems only if the compilation is for a run.
func (c *changeReader) sinksAcceptOnly(ctx context.Context, sinks []*graph.Block, rows, tables *Result) bool {
	if ctx.Value(inferenceLookupKey{}) == nil || rows.Plans == nil || tables.Plans == nil {
		return false
	}
	return slices.ContainsFunc(sinks, func(b *graph.Block) bool {
		if b.Connector == nil || b.WritesFiles || strings.Contains(b.URI, "${") {
			return false
		}
		return errors.Is(checkSink(ctx, tables.Plans[c.index], b.Name), errs.Invalid) && checkSink(ctx, rows.Plans[c.index], b.Name) == nil
	})
}

// probeTimeout limits the wait for a system that perhaps only the cluster can reach.
const probeTimeout = 10 * time.Second

func checkSink(ctx context.Context, p *plan.Plan, name string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	b := p.Find(name)
	connectors := &connect.Connectors{Plan: p, Log: io.Discard, Secrets: map[string]string{b.Auth(): os.Getenv(plan.SecretVariable(b.Auth()))}}
	return errors.Join(connectors.Check(ctx, b, b.URI), connectors.Close())
}
