package site

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
)

// keepIfOmitted completes a group of settings in a record that is about to replace the one with the given name. If
// the request omits the group, it gets the stored one, so that a client that does not know the settings cannot lift a
// restriction. An empty group removes the settings.
func keepIfOmitted[R any, G interface {
	comparable
	proto.Message
}](r barn.Reader, table barn.Table[R], name string, group *G, groupOf func(R) G) error {
	var none G
	if *group != none {
		if proto.Size(*group) == 0 {
			*group = none
		}
		return nil
	}
	old, _, err := table.Get(r, name)
	*group = groupOf(old)
	return err
}

// ClearOmitted adds an empty message for each group of settings that the records of s omit. Put then removes those
// settings, instead of keeping them.
func ClearOmitted(s *v1.Site) {
	for _, u := range s.Users {
		u.Access = cmp.Or(u.Access, &v1.UserAccess{})
	}
	for _, p := range s.Partitions {
		p.Rules = cmp.Or(p.Rules, &v1.PartitionRules{})
	}
	for _, a := range s.Accounts {
		a.Names = cmp.Or(a.Names, &v1.AccountNames{})
	}
	for _, q := range s.Qos {
		q.Rules = cmp.Or(q.Rules, &v1.QOSRules{})
	}
}
