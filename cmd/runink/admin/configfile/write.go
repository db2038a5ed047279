// Package configfile converts between a cluster's configuration and its YAML file, and describes the file with a JSON
// Schema. All three follow the descriptors of the API's messages, so a new field needs no change here.
package configfile

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// maxInlineList is the length in bytes up to which a list is written on one line.
const maxInlineList = 60

var (
	// oldScalar matches the booleans and base-60 numbers that parsers of YAML 1.1 would not read as strings.
	oldScalar = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?)$`)
	// plainLines matches text that a literal block preserves, such as certificates.
	plainLines = regexp.MustCompile(`^([!-~]([ -~]*[!-~])?\n)+$`)
)

// Marshal returns the file for a configuration. Equal configurations give equal files. Empty sections are omitted,
// except those named in keepEmpty.
func Marshal(c *v1.Configuration, keepEmpty ...string) ([]byte, error) {
	if err := configuration.CheckKnown(c); err != nil {
		return nil, errs.E(errs.Unimplemented, "write configuration", "%w", err).WithHint("use the runink binary of the cluster's release")
	}
	return encode(messageNode(c.ProtoReflect(), "", keepEmpty))
}

// MarshalRecord returns one record of a section as it appears in a file, without indentation.
func MarshalRecord(record proto.Message) ([]byte, error) {
	return encode(messageNode(record.ProtoReflect(), "", nil))
}

func encode(n *yaml.Node) ([]byte, error) {
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if err := e.Encode(n); err != nil {
		return nil, errs.Wrap("write configuration", err)
	}
	err := e.Close()
	return out.Bytes(), errs.Wrap("write configuration", err)
}

// messageNode converts a message. prefix is the start of its fields' paths.
func messageNode(m protoreflect.Message, prefix string, keepEmpty []string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, f := range settingsOf(m.Descriptor()) {
		path := prefix + string(f.Name())
		isKept := slices.ContainsFunc(keepEmpty, func(section string) bool { return strings.HasPrefix(section+".", path+".") })
		switch {
		case isKept && !f.IsList():
			n.Content = append(n.Content, stringNode(string(f.Name())), messageNode(m.Get(f).Message(), path+".", keepEmpty))
		case isKept || m.Has(f):
			n.Content = append(n.Content, stringNode(string(f.Name())), fieldNode(f, m.Get(f)))
		}
	}
	return n
}

// settingsOf returns the fields of a message that belong in a file.
func settingsOf(d protoreflect.MessageDescriptor) (settings []protoreflect.FieldDescriptor) {
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); configuration.IsSetting(f) {
			settings = append(settings, f)
		}
	}
	return settings
}

func fieldNode(f protoreflect.FieldDescriptor, v protoreflect.Value) *yaml.Node {
	switch {
	case f.IsMap():
		return mapNode(f, v.Map())
	case f.IsList():
		return listNode(f, v.List())
	}
	return valueNode(f, v)
}

func mapNode(f protoreflect.FieldDescriptor, m protoreflect.Map) *yaml.Node {
	values := map[string]protoreflect.Value{}
	for key, v := range m.Range {
		values[key.String()] = v
	}
	n := &yaml.Node{Kind: yaml.MappingNode}
	for key, value := range mapsx.Sorted(values) {
		n.Content = append(n.Content, stringNode(key), valueNode(f.MapValue(), value))
	}
	return n
}

func listNode(f protoreflect.FieldDescriptor, list protoreflect.List) *yaml.Node {
	if hosts, ok := formatHosts(f, list); ok {
		return stringNode(hosts)
	}
	n := &yaml.Node{Kind: yaml.SequenceNode}
	width := 0
	for i := range list.Len() {
		n.Content = append(n.Content, valueNode(f, list.Get(i)))
		width += len(n.Content[i].Value) + len(", ")
	}
	if f.Message() == nil && width <= maxInlineList {
		n.Style = yaml.FlowStyle
	}
	return n
}

func valueNode(f protoreflect.FieldDescriptor, v protoreflect.Value) *yaml.Node {
	switch {
	case f.Kind() == protoreflect.StringKind:
		return stringNode(v.String())
	case isRecord(f):
		return messageNode(v.Message(), "", nil)
	}
	text := formatScalar(f, v)
	if unitOf(f) == instant { // Quoted, because other parsers would not read it as a string.
		return stringNode(text)
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: text}
}

func stringNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	isUnusual := strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	switch {
	case isUnusual && plainLines.MatchString(text):
		n.Style = yaml.LiteralStyle
	case isUnusual || text == mergeKey || (len(text) <= len("yes") || strings.Contains(text, ":")) && oldScalar.MatchString(text):
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
