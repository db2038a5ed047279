package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
)

const (
	fieldAnnotation    = "field"     // of a flag; see setsField
	putFlagsAnnotation = "put-flags" // of a command that takes the flags of its sibling put
)

// setsField names the field that a flag of a put command sets, as a path such as limits.jobs. It is needed only if the
// flag's name differs from the field's: --max-time is found as max_time_seconds, and --tier as class.tier.
func setsField(f *pflag.FlagSet, flag, path string) {
	f.Lookup(flag).Annotations = map[string][]string{fieldAnnotation: {path}}
}

// setCommand returns the subcommand that changes only the settings whose flags are given. It builds a record as put
// does, and copies the fields of those flags to the stored record.
func (k siteKind) setCommand() *cobra.Command {
	arg := strings.ToUpper(k.name)
	return &cobra.Command{
		Use: "set " + arg, Short: "Change some settings of a " + k.name, Args: exactArgs(1, arg),
		Long:        "Change the settings whose flags are given, and keep the others. The defaults below apply only to put.",
		Example:     "  runink " + k.name + " set " + k.sample + " " + k.flags,
		Annotations: map[string]string{putFlagsAnnotation: "true"},
		RunE: withAPI(func(c *clusterCmd) error {
			flags, err := givenSettings(c)
			if err != nil {
				return err
			}
			s, err := k.set(c, c.args[0], flags)
			if err != nil {
				return err
			}
			return emitUsing(c, s, k.table)
		}),
	}
}

// givenSettings returns the flags with which a set command is to change its record.
func givenSettings(c *clusterCmd) (flags []*pflag.Flag, err error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		if isSettingFlag(c.Command, f) {
			flags = append(flags, f)
		}
	})
	if len(flags) == 0 {
		return nil, badUsage(c, "no setting was given")
	}
	return flags, nil
}

func missingRecord(kind, name string) error {
	return errs.E(errs.NotFound, "set "+kind, "%s %q not found", kind, name).WithHint("create it with `runink %s put`", kind)
}

func isSettingFlag(c *cobra.Command, f *pflag.Flag) bool {
	return f.Name != "output" && f.Name != "help" && c.InheritedFlags().Lookup(f.Name) == nil
}

// addPutFlags gives the set commands below c their flags. It runs after all flags have been added to the put commands.
func addPutFlags(c *cobra.Command) {
	for _, set := range c.Commands() {
		addPutFlags(set)
		if set.Annotations[putFlagsAnnotation] != "" {
			put := slices.IndexFunc(c.Commands(), func(sibling *cobra.Command) bool { return sibling.Name() == "put" })
			set.Flags().AddFlagSet(c.Commands()[put].Flags())
		}
	}
}

// set changes a record, and returns a site that has only that record.
func (k siteKind) set(c *clusterCmd, name string, flags []*pflag.Flag) (*v1.Site, error) {
	built, err := k.build(name)
	if err != nil {
		return nil, err
	}
	given := &v1.Configuration{Site: built}
	sections := configuration.Sections()
	section := sections[slices.IndexFunc(sections, func(s configuration.Section) bool { return len(s.Records(given)) > 0 })]
	_, err = configedit.Edit(c.Context(), c.Client, []string{section.Name}, func(config *v1.Configuration) error {
		record := findRecord(section, config, name)
		if record == nil {
			return missingRecord(k.name, name)
		}
		before := proto.Clone(record)
		if err := copyFlagFields(record, section.Records(given)[0], flags); err != nil {
			return err
		}
		if k.adjust != nil {
			k.adjust(c.Flags(), before, record, config.Site)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	stored, err := v1.NewSiteServiceClient(c).Get(c.Context(), &v1.GetSiteRequest{})
	result := &v1.Configuration{Site: &v1.Site{}}
	if record := findRecord(section, &v1.Configuration{Site: stored}, name); record != nil {
		section.Add(result, record)
	}
	return result.Site, err
}

func findRecord(s configuration.Section, c *v1.Configuration, name string) proto.Message {
	for _, record := range s.Records(c) {
		if s.NameOf(record) == name {
			return record
		}
	}
	return nil
}

func copyFlagFields(to, from proto.Message, flags []*pflag.Flag) error {
	for _, f := range flags {
		if err := copyFlagField(to.ProtoReflect(), from.ProtoReflect(), f); err != nil {
			return err
		}
	}
	return nil
}

// copyFlagField copies the field that a flag sets. A boolean flag for a nested message only adds or removes it.
func copyFlagField(to, from protoreflect.Message, flag *pflag.Flag) error {
	path := fieldOfFlag(to.Descriptor(), flag)
	if path == nil {
		return errs.E(errs.Unimplemented, "", "this flag works only with put").WithField("--" + flag.Name)
	}
	field := path[len(path)-1]
	for _, parent := range path[:len(path)-1] {
		if !to.Has(parent) && !from.Has(parent) {
			return nil
		}
		to, from = to.Mutable(parent).Message(), from.Get(parent).Message()
	}
	switch {
	case !from.Has(field):
		to.Clear(field)
	case flag.Value.Type() == "bool" && isNestedMessage(field):
		to.Mutable(field)
	default:
		to.Set(field, from.Get(field))
	}
	return nil
}

func isNestedMessage(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && f.Cardinality() != protoreflect.Repeated
}

// fieldOfFlag returns the path from a record to the field that a flag sets, or nil.
func fieldOfFlag(record protoreflect.MessageDescriptor, flag *pflag.Flag) (path []protoreflect.FieldDescriptor) {
	annotated := flag.Annotations[fieldAnnotation]
	if len(annotated) == 0 {
		return findField(record, protoreflect.Name(strings.ReplaceAll(strings.TrimSuffix(flag.Name, "-hours"), "-", "_")))
	}
	for name := range strings.SplitSeq(annotated[0], ".") {
		f := record.Fields().ByName(protoreflect.Name(name))
		if f == nil {
			return nil
		}
		path, record = append(path, f), f.Message()
	}
	return path
}

// findField searches a message, and then its nested messages.
func findField(m protoreflect.MessageDescriptor, name protoreflect.Name) []protoreflect.FieldDescriptor {
	fields := m.Fields()
	if f := cmp.Or(fields.ByName(name), fields.ByName(name+"_seconds")); f != nil {
		return []protoreflect.FieldDescriptor{f}
	}
	for i := range fields.Len() {
		if f := fields.Get(i); isNestedMessage(f) {
			if rest := findField(f.Message(), name); rest != nil {
				return append([]protoreflect.FieldDescriptor{f}, rest...)
			}
		}
	}
	return nil
}

// keepOneDefault implements siteKind.adjust for partitions.
func keepOneDefault(_ *pflag.FlagSet, _, record proto.Message, s *v1.Site) {
	p := record.(*v1.Partition)
	for _, other := range s.Partitions {
		if p.IsDefault && other != p {
			other.IsDefault = false
		}
	}
}

// keepStartOrDuration implements siteKind.adjust for reservations, which store an end instead of a duration.
func keepStartOrDuration(f *pflag.FlagSet, before, record proto.Message, _ *v1.Site) {
	old, r := before.(*v1.Reservation), record.(*v1.Reservation)
	r.End = r.Start + old.End - old.Start
	if length, err := f.GetDuration("duration"); err == nil && f.Changed("duration") {
		r.End = r.Start + wholeSeconds(length)
	}
}
