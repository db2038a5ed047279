package configfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/spell"
)

const (
	mergeKey = "<<"
	// maxValues limits what aliases can expand to. A site with 20,000 users has about 200,000 values.
	maxValues     = 4 << 20
	maxMergeDepth = 16
)

// File is a parsed configuration file.
type File struct {
	Configuration *v1.Configuration
	Sections      []string // the sections that the file has, including empty ones

	name   string
	places map[string]*yaml.Node // by field path
	values int
}

// Parse reads a configuration file. It checks keys and types, and leaves the other rules to the cluster.
//
// Errors: Invalid, with the place.
func Parse(name string, data []byte) (*File, error) {
	f := &File{Configuration: &v1.Configuration{}, name: name, places: map[string]*yaml.Node{}}
	root, err := f.parseDocument(data)
	if err != nil {
		return nil, err
	}
	if err := f.readMessage(root, "", f.Configuration.ProtoReflect()); err != nil {
		return nil, err
	}
	f.Sections = slices.DeleteFunc(configuration.Names(configuration.Sections()), func(section string) bool { return f.places[section] == nil })
	return f, nil
}

// Locate adds the place in the file to an error about a field of the configuration.
func (f *File) Locate(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return err
	}
	for path := e.Field; path != ""; path = path[:max(strings.LastIndexAny(path, ".["), 0)] {
		if n := f.places[path]; n != nil {
			return e.At(f.placeOf(n))
		}
	}
	return err
}

func (f *File) placeOf(n *yaml.Node) string { return fmt.Sprintf("%s:%d:%d", f.name, n.Line, n.Column) }

func (f *File) invalid(n *yaml.Node, path, format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...).WithField(path).At(f.placeOf(n)).WithHint("`runink cluster schema` describes the file")
}

var syntaxError = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

func (f *File) parseDocument(data []byte) (*yaml.Node, error) {
	var documents []*yaml.Node
	for d := yaml.NewDecoder(bytes.NewReader(data)); ; {
		n := &yaml.Node{}
		err := d.Decode(n)
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, f.explainSyntax(err, data)
		}
		if !isNull(n.Content[0]) {
			documents = append(documents, n.Content[0])
		}
	}
	if len(documents) == 0 {
		return nil, errs.E(errs.Invalid, "", "the file is empty").At(f.name).WithHint("start from the output of `runink cluster export`")
	}
	if len(documents) > 1 {
		return nil, f.invalid(documents[1], "", "the file has a second document").WithHint("remove the line ---, or apply two files")
	}
	return documents[0], nil
}

// explainSyntax converts an error of the parser, which reports no column.
func (f *File) explainSyntax(err error, data []byte) error {
	place, text := f.name, err.Error()
	if m := syntaxError.FindStringSubmatch(text); m != nil {
		place, text = strings.TrimSuffix(f.name+":"+m[1], ":"), m[2]
	}
	invalid := errs.E(errs.Invalid, "", "invalid YAML: %s", text).At(place)
	switch {
	case bytes.HasPrefix(data, []byte("```")):
		return invalid.WithHint("remove the Markdown fences around the text")
	case bytes.ContainsRune(data, '\u00a0'):
		return invalid.WithHint("replace the file's non-breaking spaces with ordinary ones")
	}
	return invalid.WithHint("save the file as UTF-8, indent with spaces, and quote values that have brackets or a colon")
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// resolve follows an alias, and checks the kind of a value.
func (f *File) resolve(n *yaml.Node, path string, kind yaml.Kind) (*yaml.Node, error) {
	if f.values++; f.values > maxValues {
		return nil, f.invalid(n, path, "the file has more than %d values", maxValues).WithHint("apply its sections as separate files")
	}
	target := followAlias(n)
	switch {
	case target.Style&yaml.TaggedStyle != 0 && target.Tag != "!!str":
		return nil, f.invalid(n, path, "the tag %.40s is not supported", target.Tag).WithHint("quote a value that starts with !")
	case target.Kind == kind:
		return target, nil
	case kind == yaml.MappingNode:
		return nil, f.invalid(n, path, "expected keys and values").WithHint("indent them below the key, or write {} for none")
	case kind == yaml.SequenceNode:
		return nil, f.invalid(n, path, "expected a list").WithHint("write [a, b], start each item with a hyphen, or write [] for none")
	}
	return nil, f.invalid(n, path, "expected a single value").WithHint("quote a value that has brackets or a colon")
}

func followAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

type pair struct{ key, value *yaml.Node }

// pairs returns the entries of a mapping, followed by those that it takes from other mappings with a merge key.
func (f *File) pairs(n *yaml.Node, path string, depth int) (all []pair, err error) {
	if depth > maxMergeDepth {
		return nil, f.invalid(n, path, "the merge keys form a cycle")
	}
	if n, err = f.resolve(n, path, yaml.MappingNode); err != nil {
		return nil, err
	}
	seen := map[string]*yaml.Node{}
	var merged []*yaml.Node
	for entry := range slices.Chunk(n.Content, 2) {
		key, err := f.resolve(entry[0], path, yaml.ScalarNode)
		switch {
		case err != nil:
			return nil, err
		case seen[key.Value] != nil:
			return nil, f.invalid(key, path, "the key %.80q is already on line %d", key.Value, seen[key.Value].Line).WithHint("remove one of them")
		case key.ShortTag() != "!!merge":
			all = append(all, pair{key, entry[1]})
		case entry[1].Kind == yaml.SequenceNode:
			merged = entry[1].Content
		default:
			merged = entry[1:]
		}
		seen[key.Value] = key
	}
	for _, source := range merged {
		inherited, err := f.pairs(source, path, depth+1)
		if err != nil {
			return nil, err
		}
		for _, p := range inherited {
			if seen[p.key.Value] == nil {
				seen[p.key.Value] = p.key
				all = append(all, p)
			}
		}
	}
	return all, nil
}

func (f *File) readMessage(n *yaml.Node, path string, m protoreflect.Message) error {
	pairs, err := f.pairs(n, path, 0)
	if err != nil {
		return err
	}
	for _, p := range pairs {
		field := m.Descriptor().Fields().ByName(protoreflect.Name(p.key.Value))
		if field == nil || !configuration.IsSetting(field) {
			return f.unknownKey(p.key, path, m.Descriptor())
		}
		fieldPath := strings.TrimPrefix(path+"."+p.key.Value, ".")
		f.places[fieldPath] = p.key
		if err := f.readField(p.value, fieldPath, m, field); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) unknownKey(key *yaml.Node, path string, d protoreflect.MessageDescriptor) error {
	var known []string
	for _, field := range settingsOf(d) {
		known = append(known, string(field.Name()))
	}
	err := f.invalid(key, path, "unknown key %.80q", key.Value)
	if nearest := spell.Nearest(key.Value, known); nearest != "" {
		return err.WithHint("did you mean %s?", nearest)
	}
	return err.WithHint("use one of: %s", strings.Join(known, ", "))
}

func (f *File) readField(n *yaml.Node, path string, m protoreflect.Message, field protoreflect.FieldDescriptor) error {
	switch {
	case field.IsMap():
		return f.readMap(n, path, m.Mutable(field).Map(), field)
	case field.IsList():
		return f.readList(n, path, m.Mutable(field).List(), field)
	case isRecord(field):
		return f.readMessage(n, path, m.Mutable(field).Message())
	}
	v, err := f.readScalar(n, path, field)
	if err == nil {
		m.Set(field, v)
	}
	return err
}

func (f *File) readMap(n *yaml.Node, path string, m protoreflect.Map, field protoreflect.FieldDescriptor) error {
	pairs, err := f.pairs(n, path, 0)
	if err != nil {
		return err
	}
	for _, p := range pairs {
		entryPath := fmt.Sprintf("%s[%q]", path, p.key.Value)
		f.places[entryPath] = p.key
		v, err := f.readScalar(p.value, entryPath, field.MapValue())
		if err != nil {
			return err
		}
		m.Set(protoreflect.ValueOfString(p.key.Value).MapKey(), v)
	}
	return nil
}

func (f *File) readList(n *yaml.Node, path string, list protoreflect.List, field protoreflect.FieldDescriptor) (err error) {
	if isHostList(field) && followAlias(n).Kind == yaml.ScalarNode && !isNull(followAlias(n)) {
		return f.readHosts(n, path, list)
	}
	if n, err = f.resolve(n, path, yaml.SequenceNode); err != nil {
		return err
	}
	for i, item := range n.Content {
		itemPath := fmt.Sprintf("%s[%d]", path, i)
		f.places[itemPath] = item
		v := list.NewElement()
		if isRecord(field) {
			err = f.readMessage(item, itemPath, v.Message())
		} else {
			v, err = f.readScalar(item, itemPath, field)
		}
		if err != nil {
			return err
		}
		list.Append(v)
	}
	return nil
}

func (f *File) readHosts(n *yaml.Node, path string, list protoreflect.List) error {
	hosts, err := notation.ExpandHosts(followAlias(n).Value)
	if err != nil {
		return f.invalid(n, path, "%v", err).WithHint("use a host list such as n[1-4],gpu[01-08]")
	}
	f.values += len(hosts)
	for _, host := range hosts {
		list.Append(protoreflect.ValueOfString(host))
	}
	return nil
}

func (f *File) readScalar(n *yaml.Node, path string, field protoreflect.FieldDescriptor) (protoreflect.Value, error) {
	scalar, err := f.resolve(n, path, yaml.ScalarNode)
	if err != nil {
		return protoreflect.Value{}, err
	}
	if isNull(scalar) {
		return protoreflect.Value{}, f.invalid(n, path, "the value is missing").WithHint(`remove the key, or write "" for an empty text`)
	}
	v, expected := parseScalar(field, scalar.Value)
	if expected != nil {
		return v, f.invalid(n, path, "expected %v, but found %.80q", expected, scalar.Value)
	}
	return v, nil
}
