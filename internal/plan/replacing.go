package plan

import (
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
	mode, scheme := b.Connector.Options["mode"], Scheme(b.URI)
	return mode == "replace" || mode == "overwrite" || scheme == "s3" || scheme == "smb"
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
