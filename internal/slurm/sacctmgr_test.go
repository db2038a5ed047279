package slurm

import (
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestAssociationsHaveTheirOwnRows(t *testing.T) {
	ada := &v1.User{Name: "ada", Herds: []string{"lab", "course"}, Access: &v1.UserAccess{Associations: []*v1.Association{
		{Herd: "lab", Partition: "gpu", Qos: []string{"urgent"}}, {Herd: "lab", Partition: "debug"},
	}}}
	fields := associationFields(&v1.ListPartitionsResponse{Accounts: []*v1.JobAccount{{Name: "lab", Qos: []string{"short"}}}})
	var got []string
	for _, row := range (listing{entity: "association", withAssoc: true}).associations([]*v1.User{ada}) {
		for _, name := range []string{"Account", "Partition", "QOS"} {
			f, err := byName(fields, name)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, f.text(row))
		}
	}
	if want := []string{"lab", "gpu", "urgent", "lab", "debug", "short", "course", "", "normal"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestQOSShowsItsRules(t *testing.T) {
	qos := &v1.QOS{Rules: &v1.QOSRules{MaxPerJob: &v1.Resources{MilliCpu: 4000}, OverridesPartition: true}}
	for name, want := range map[string]string{"MaxTRES": "cpu=4", "Flags": "OverPartQOS", "MaxTRESPU": ""} {
		f, err := byName(qosFields(&v1.ListPartitionsResponse{}), name)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.text(qos); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}
