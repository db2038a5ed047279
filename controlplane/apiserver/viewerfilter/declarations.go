package viewerfilter

import (
	_ "embed"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/runink/runink/internal/errs"
)

const apiPackage protoreflect.FullName = "runink.v1"

//go:embed fields.txt
var declarationsText string

// declarations is the content of fields.txt.
type declarations struct {
	treatments map[protoreflect.FullName]treatment // by field; nil for a public one
	public     map[protoreflect.FullName]bool      // the messages that have only public fields, at any depth
}

func (d declarations) isPublic(m protoreflect.MessageDescriptor) bool { return d.public[m.FullName()] }

func parseDeclarations(text string) (declarations, error) {
	d := declarations{map[protoreflect.FullName]treatment{}, map[protoreflect.FullName]bool{}}
	var messages []protoreflect.MessageDescriptor
	for entry := range strings.Lines(strings.ReplaceAll(text, "\n ", " ")) {
		words := strings.Fields(entry)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		m, err := d.declare(protoreflect.Name(words[0]), words[1:])
		if err != nil {
			return d, errs.Wrap("read fields.txt", err)
		}
		messages = append(messages, m)
	}
	for _, m := range messages {
		d.public[m.FullName()] = true
		eachField(m, map[protoreflect.FullName]bool{}, func(f protoreflect.FieldDescriptor) {
			if treat, isDeclared := d.treatments[f.FullName()]; treat != nil || !isDeclared {
				d.public[m.FullName()] = false
			}
		})
	}
	return d, nil
}

func (d declarations) declare(message protoreflect.Name, fields []string) (protoreflect.MessageDescriptor, error) {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(apiPackage.Append(message))
	if err != nil {
		return nil, errs.E(errs.Internal, "", "the API has no message %s", message)
	}
	known := treatments()
	for _, word := range fields {
		name, treatmentName, _ := strings.Cut(word, ":")
		f := kind.Descriptor().Fields().ByName(protoreflect.Name(name))
		treat, isKnown := known[treatmentName]
		if f == nil || !isKnown {
			return nil, errs.E(errs.Internal, "", "%s of %s is not a field with a known treatment", word, message)
		}
		d.treatments[f.FullName()] = treat
	}
	return kind.Descriptor(), nil
}

// eachField visits the fields of a message at any depth, except in the messages that were seen before.
func eachField(m protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool, visit func(protoreflect.FieldDescriptor)) {
	if m == nil || seen[m.FullName()] {
		return
	}
	seen[m.FullName()] = true
	for i := range m.Fields().Len() {
		visit(m.Fields().Get(i))
		eachField(messageOf(m.Fields().Get(i)), seen, visit)
	}
}
