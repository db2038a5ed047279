package agent

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// A launch reaches its job through package json, which cannot read a oneof.
func TestLaunchHasNoOneof(t *testing.T) {
	seen := map[protoreflect.FullName]bool{}
	var visit func(protoreflect.MessageDescriptor)
	visit = func(m protoreflect.MessageDescriptor) {
		if m == nil || seen[m.FullName()] {
			return
		}
		seen[m.FullName()] = true
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
				t.Errorf("%s is part of a oneof", f.FullName())
			}
			visit(f.Message())
		}
	}
	visit((&apiv1.JobLaunch{}).ProtoReflect().Descriptor())
}
