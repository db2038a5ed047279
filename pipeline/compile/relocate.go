package compile

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// A connector completes its options from the environment, as with PGHOST, and the plan records the result. A stored plan must
// follow that environment to another server, as a new plan would.

// relocate asks the connectors of a stored plan where their systems are now.
func (s *scenario) relocate(p *plan.Plan) error {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Connector == nil {
			continue
		}
		e := connector.Endpoint{Block: b.Name, Sink: b.Kind == plan.KindSink, URI: b.URI, Dir: s.dir, Resume: b.Connector.Resume}
		e.Follow = b.IsStreaming() || e.Sink
		switch written := s.blockAt(b.Pos); {
		case written == nil || written.Head.Name != string(b.Kind):
			e.Options = s.optionsInQueries(b.Connector.Options)
		case strings.HasPrefix(written.Head.Positional(0).Value.Text, plan.TableScheme): // Its definition has the location.
			continue
		default:
			e.Options = optionsIn(written.Head, b.Connector.Options)
		}
		if !e.Sink {
			e.Params = connect.ParamsIn(e.Options, p.Params, nil)
		}
		facts, err := connect.Facts(s.ctx, e)
		if err != nil {
			return err
		}
		if err := applyLocation(b.Connector, facts); err != nil {
			return err
		}
	}
	return nil
}

// blockAt returns nil unless a block with a URI or a step name starts at pos.
func (s *scenario) blockAt(pos plan.Pos) *lang.Block {
	for _, b := range s.ast.Blocks {
		if b.Head.Pos == pos && b.Head.Positional(0) != nil {
			return b
		}
	}
	return nil
}

// optionsIn returns the options that an annotation gives to its connector.
func optionsIn(head *lang.Annotation, stored map[string]string) map[string]string {
	options := map[string]string{}
	for key, value := range stored {
		if head.Arg(key) != nil {
			options[key] = value
		}
	}
	for _, a := range head.ConnectorArgs() {
		options[a.Key] = strings.Join(a.Value.Strings(), ",")
	}
	return options
}

// optionsInQueries returns the stored options that a call of read() may have set.
func (s *scenario) optionsInQueries(stored map[string]string) map[string]string {
	queries := slices.Collect(maps.Values(s.queryFiles))
	for _, b := range s.ast.Blocks {
		if b.Doc != nil {
			queries = append(queries, []byte(b.Doc.Text))
		}
	}
	options := map[string]string{}
	for key, value := range stored {
		if slices.ContainsFunc(queries, regexp.MustCompile(`(?i)[(,]\s*"?`+regexp.QuoteMeta(key)+`"?\s*:?=`).Match) {
			options[key] = value
		}
	}
	return options
}

// applyLocation keeps the two options that the compiler has added.
func applyLocation(c *plan.ConnectorInfo, facts connector.Facts) error {
	usage, err := connector.UsageOf(c.Options)
	if err != nil {
		return err
	}
	options := map[string]string{}
	maps.Copy(options, facts.Options)
	if operation, ok := c.Options["operation"]; ok {
		options["operation"] = operation
	}
	c.Hosts = slices.Sorted(slices.Values(facts.Hosts))
	c.Audience, c.Namespace, c.Name = facts.Audience, facts.Namespace, facts.Name
	c.Options, err = usage.Into(options)
	return err
}
