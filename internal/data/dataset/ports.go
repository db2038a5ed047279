package dataset

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// Port is a source or sink of a pipeline.
type Port struct {
	Block   *plan.Block
	Written bool
	// URI is the dataset's URI in the catalog. It is empty if it depends on a parameter that has no value.
	URI    string
	Schema plan.Schema // has no fields for a dead-letter file
}

// PortOf describes a source, a sink or a dead-letter file. params holds the values of the run's parameters. Missing
// parameters use their defaults.
func PortOf(p *plan.Plan, b *plan.Block, params map[string]string) Port {
	uri := b.URI
	if o := b.Connector; o != nil && o.Namespace != "" && o.Name != "" {
		uri = URI(o.Namespace, o.Name)
	}
	resolved := true
	for _, param := range p.Params {
		value, isSet := params[param.Name]
		if !isSet {
			value = param.Default
		}
		ref := "${" + param.Name + "}"
		resolved = resolved && (isSet || !param.Required || !strings.Contains(uri, ref))
		uri = strings.ReplaceAll(uri, ref, value)
	}
	if !resolved {
		uri = ""
	}
	port := Port{Block: b, Written: b.Kind != plan.KindSource, URI: uri}
	if b.Kind != plan.KindDLQ {
		port.Schema, _ = p.SchemaOf(b)
		port.Schema.Fields = checkpoint.DeclaredFields(b, port.Schema.Fields)
	}
	if port.Written && b.ManagedTable() != "" { // Every column of a table is nullable, whatever one writer knows.
		port.Schema.Fields = slices.Clone(port.Schema.Fields)
		for i := range port.Schema.Fields {
			port.Schema.Fields[i].Nullable = true
		}
	}
	return port
}

// describesChange reports whether a column comes from change data capture, and not from the table.
func (p Port) describesChange(f plan.Field) bool {
	b := p.Block
	if b.Connector == nil || b.Flow == nil || b.Flow.Changes == nil {
		return false
	}
	return f.Name == b.Flow.Changes.Operation || f.Name == b.Connector.Options["added_columns"]
}

// StoredFields returns the port's columns, without the one that tells a sink what to do with each row.
func (p Port) StoredFields() []plan.Field {
	if !p.Written || p.Block.Connector == nil || p.Block.Connector.Options["operation"] == "" {
		return p.Schema.Fields
	}
	return slicesx.Without(p.Schema.Fields, func(f plan.Field) bool { return f.Name == p.Block.Connector.Options["operation"] })
}

// Published returns the URIs of the datasets that a batch plan writes to other systems.
func Published(p *plan.Plan, params map[string]string) (uris []string) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == plan.KindSink && b.Connector != nil && p.Stream == nil {
			uris = append(uris, PortOf(p, b, params).URI)
		}
	}
	return slices.DeleteFunc(uris, func(uri string) bool { return uri == "" })
}

// Ports returns the plan's sources and sinks that have columns.
func Ports(p *plan.Plan, params map[string]string) (ports []Port) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == plan.KindSource || b.Kind == plan.KindSink {
			if port := PortOf(p, b, params); len(port.Schema.Fields) > 0 {
				ports = append(ports, port)
			}
		}
	}
	return ports
}
