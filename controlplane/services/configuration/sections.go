package configuration

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

const siteName = "site"

// Section is a field of Configuration or of its site. It holds a list of records, or a single record.
type Section struct {
	Name  string // the path of the field, such as herds or site.users
	Field protoreflect.FieldDescriptor
	setting
}

// Sections returns all sections, in the order of their fields.
func Sections() (all []Section) {
	settings := clusterSettings()
	fields := (&v1.Configuration{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch name := string(f.Name()); {
		case name == siteName:
			all = append(all, siteSections(f.Message().Fields())...)
		case !f.IsMap():
			all = append(all, Section{Name: name, Field: f, setting: settings[name]})
		}
	}
	return all
}

// SectionsNamed returns the sections with the given names. The name site stands for all of the site's sections.
//
// Errors: Invalid.
func SectionsNamed(names []string) ([]Section, error) {
	all := Sections()
	for _, name := range names {
		if !slices.ContainsFunc(all, func(s Section) bool { return s.isNamed(name) }) {
			return nil, errs.E(errs.Invalid, "select sections", "unknown section %.80q", name).WithHint("use one of: %s", strings.Join(Names(all), ", "))
		}
	}
	return slices.DeleteFunc(all, func(s Section) bool { return !slices.ContainsFunc(names, s.isNamed) }), nil
}

// Names returns the names of sections.
func Names(sections []Section) (names []string) {
	for _, s := range sections {
		names = append(names, s.Name)
	}
	return names
}

func (s Section) isNamed(name string) bool { return s.Name == name || name == siteName && s.inSite() }

func (s Section) inSite() bool { return strings.HasPrefix(s.Name, siteName+".") }

// Records returns the section's records in c.
func (s Section) Records(c *v1.Configuration) (records []proto.Message) {
	parent := c.ProtoReflect()
	if s.inSite() {
		parent = c.GetSite().ProtoReflect()
	}
	if !parent.Has(s.Field) {
		return nil
	}
	if !s.Field.IsList() {
		return []proto.Message{parent.Get(s.Field).Message().Interface()}
	}
	list := parent.Get(s.Field).List()
	for i := range list.Len() {
		records = append(records, list.Get(i).Message().Interface())
	}
	return records
}

// Add adds records to the section in c.
func (s Section) Add(c *v1.Configuration, records ...proto.Message) {
	parent := c.ProtoReflect()
	if s.inSite() {
		parent = parent.Mutable(parent.Descriptor().Fields().ByName(siteName)).Message()
	}
	for _, record := range records {
		value := protoreflect.ValueOfMessage(record.ProtoReflect())
		if s.Field.IsList() {
			parent.Mutable(s.Field).List().Append(value)
		} else {
			parent.Set(s.Field, value)
		}
	}
}

// NameOf returns the name that identifies a record in its section, such as lab/ci. A single record has no name.
func (s Section) NameOf(record proto.Message) string {
	m := record.ProtoReflect()
	var parts []string
	for _, name := range s.key {
		parts = append(parts, m.Get(m.Descriptor().Fields().ByName(name)).String())
	}
	return strings.Join(parts, "/")
}

// Missing returns the names of the section's records in current that wanted lacks, and that pruning would delete. It
// ignores node labels, which have no fixed grouping.
func (s Section) Missing(current, wanted *v1.Configuration) (names []string) {
	if s.remove == nil || !s.Field.IsList() {
		return nil
	}
	kept := map[string]bool{}
	for _, name := range s.itemsOf(wanted) {
		kept[name] = true
	}
	return slices.DeleteFunc(s.itemsOf(current), func(name string) bool { return kept[name] })
}

func (s Section) itemsOf(c *v1.Configuration) (names []string) {
	for _, record := range s.Records(c) {
		if s.items != nil {
			names = append(names, s.items(record)...)
		} else {
			names = append(names, s.NameOf(record))
		}
	}
	return names
}

// path returns the field path of the section's record with the given index.
func (s Section) path(index int) string {
	if !s.Field.IsList() {
		return s.Name
	}
	return fmt.Sprintf("%s[%d]", s.Name, index)
}

// IsSetting reports whether a field of a record belongs in a configuration. The other fields report state, or only
// make sense in a single request.
func IsSetting(f protoreflect.FieldDescriptor) bool {
	switch f.FullName() {
	case "runink.v1.Herd.used", "runink.v1.Herd.revision", "runink.v1.Herd.stored",
		"runink.v1.Budget.used_cpu_seconds", "runink.v1.Budget.used_gpu_seconds",
		"runink.v1.PutSecretRequest.value", "runink.v1.PutLLMProviderRequest.program", "runink.v1.SetLineageEndpointRequest.history":
		return false
	}
	return f.Name() != requestIDField
}

// SetDefaults fills in the fields that the API requires, but that a configuration may omit.
func SetDefaults(record proto.Message) {
	switch r := record.(type) {
	case *v1.User:
		setIfZero(&r.Home, "/home/"+r.Name)
	case *v1.Partition:
		setIfZero(&r.MemoryPerCpu, 512<<20)
		setIfZero(&r.MilliCpu, 1000)
	case *v1.PriorityWeights:
		setIfZero(&r.MaxAgeSeconds, site.DefaultWeights().MaxAgeSeconds)
		setIfZero(&r.HalfLifeSeconds, site.DefaultWeights().HalfLifeSeconds)
	case *v1.PutAccountRequest:
		setIfZero(&r.Role, "viewer")
	}
}

func setIfZero[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// dropEmptyLimits clears the limits that limit nothing, so that equal settings have equal records. Other empty messages
// stay, because their presence may be the setting.
func dropEmptyLimits(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Message() == nil || f.Cardinality() == protoreflect.Repeated {
			return true
		}
		dropEmptyLimits(v.Message())
		switch limits := v.Message().Interface().(type) {
		case *v1.Resources, *v1.JobClass, *v1.UserLimits:
			if isEmpty(limits) {
				m.Clear(f)
			}
		}
		return true
	})
}

func isEmpty(m proto.Message) bool { return proto.Size(m) == 0 }

// CheckKnown returns an error if a message has fields of a later release, which would be lost.
func CheckKnown(message proto.Message) (err error) {
	m := message.ProtoReflect()
	if len(m.GetUnknown()) > 0 {
		return fmt.Errorf("%s has a setting that this release does not know", m.Descriptor().Name())
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = CheckKnown(v.List().Get(i).Message().Interface())
			}
		default:
			err = CheckKnown(v.Message().Interface())
		}
		return err == nil
	})
	return err
}
