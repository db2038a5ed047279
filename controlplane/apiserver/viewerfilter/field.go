package viewerfilter

import "google.golang.org/protobuf/reflect/protoreflect"

// field is a field of one message.
type field struct {
	message protoreflect.Message
	protoreflect.FieldDescriptor
}

func (f field) value() protoreflect.Value { return f.message.Get(f.FieldDescriptor) }
func (f field) clear()                    { f.message.Clear(f.FieldDescriptor) }
func (f field) set(v protoreflect.Value)  { f.message.Set(f.FieldDescriptor, v) }

// stringField returns another field of the same message, or "" if there is none.
func (f field) stringField(name protoreflect.Name) string {
	other := f.message.Descriptor().Fields().ByName(name)
	if other == nil {
		return ""
	}
	return f.message.Get(other).String()
}

// mapText replaces a string, or each of a list of strings.
func (f field) mapText(replace func(string) string) {
	if !f.IsList() {
		f.set(protoreflect.ValueOfString(replace(f.value().String())))
		return
	}
	list := f.value().List()
	for i := range list.Len() {
		list.Set(i, protoreflect.ValueOfString(replace(list.Get(i).String())))
	}
}

// messages returns the messages that the field holds.
func (f field) messages() (all []protoreflect.Message) {
	switch {
	case messageOf(f.FieldDescriptor) == nil:
	case f.IsMap():
		f.value().Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
			all = append(all, v.Message())
			return true
		})
	case f.IsList():
		list := f.value().List()
		for i := range list.Len() {
			all = append(all, list.Get(i).Message())
		}
	default:
		all = append(all, f.value().Message())
	}
	return all
}

// messageOf returns the API's message that a field holds, or nil if it holds scalars or well-known types.
func messageOf(f protoreflect.FieldDescriptor) protoreflect.MessageDescriptor {
	if f.IsMap() {
		f = f.MapValue()
	}
	if m := f.Message(); m != nil && m.ParentFile().Package() == apiPackage {
		return m
	}
	return nil
}
