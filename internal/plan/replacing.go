package plan

import (
	"fmt"
	"slices"
	"strings"
)

// Replaces reports whether the rows of a batch run take the place of a sink's earlier rows, or of those in its partition.
func (b *Block) Replaces() bool {
	switch {
	case b.Kind != KindSink || b.URI == "-" || b.IsStreaming():
		return false
	case b.Connector == nil:
		return !b.Appends
	}
	mode := b.Connector.Options["mode"]
	stagesFiles := b.IsStaged() && !b.IsStagedTable() // Plans before version 6 lack ConnectorInfo.Replaces.
	return mode == "replace" || mode == "overwrite" || b.Connector.Replaces || stagesFiles
}

// ParamInputs is added to the parameters of a publisher whose sink has a FileOwner. It holds the URIs of the run's input files.
const ParamInputs = "runink.inputs"

// SetFileOwners sets ConnectorInfo.FileOwner. query is the text of a query, or "". Without @name, different pipelines
// can have the same name, so their sources count too. The files of an incremental read never become stale, and get no owner.
func (p *Plan) SetFileOwners(query string) {
	if slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Connector != nil && b.Connector.Resume }) {
		return
	}
	var sources map[string]string
	if !p.Named {
		sources = p.Identity().Sources
	}
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Connector != nil && b.Connector.Replaces && (len(b.Files) > 0 || b.HasIndependentFiles()) {
			b.Connector.FileOwner = shortDigest(fmt.Sprintf("%q", []any{p.Name, query, sources, b.URI}))
		}
	}
}

// OwnedBy returns a connector's sink for one run. Runs delete each other's stale files only if their details are equal.
func (b *Block) OwnedBy(details ...any) *Block {
	if b.Connector.FileOwner == "" {
		return b
	}
	owned := *b
	owned.Connector = new(*b.Connector)
	owned.Connector.FileOwner = shortDigest(fmt.Sprintf("%s%q", b.Connector.FileOwner, details))
	return &owned
}

// TargetParams returns the parameters that decide where an output's rows go, or which rows they replace.
func (b *Block) TargetParams() (names []string) {
	target := b.URI
	if b.Connector != nil {
		target += " " + b.Connector.Name
	}
	for _, ref := range paramInExpr.FindAllStringSubmatch(target, -1) {
		if !strings.HasPrefix(ref[0], "${") {
			continue
		}
		if slices.Contains(PartitionParams, ref[1]) {
			ref[1] = ParamPartition
		}
		names = append(names, ref[1])
	}
	if b.Range != nil {
		names = append(names, ParamPartition)
	}
	return names
}

// OutlivesDeadLetters reports whether a sink keeps rows of a run after a later run has written the same dead-letter file.
func (p *Plan) OutlivesDeadLetters(dlq *Block) bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool {
		if b.Kind != KindSink || b.URI == "-" {
			return false
		}
		return !b.Replaces() || slices.ContainsFunc(b.TargetParams(), func(name string) bool { return !slices.Contains(dlq.TargetParams(), name) })
	})
}
