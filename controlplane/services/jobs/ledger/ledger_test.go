package ledger

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	v1 "github.com/runink/runink/api/runink/v1"
)

// The elements of one array can have different specs, after an update or a move to another partition.
func TestEachRowKeepsItsSpec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var want []*v1.Job
		for i := range rapid.Uint64Range(1, 8).Draw(t, "rows") {
			spec := &v1.JobSpec{Partition: rapid.SampledFrom([]string{"cpu", "gpu"}).Draw(t, "partition")}
			want = append(want, &v1.Job{Id: 10 + i, ArrayId: rapid.Uint64Max(2).Draw(t, "array"), Spec: spec})
		}
		block, err := Encode(want)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(block)
		if err != nil || !proto.Equal(&v1.ListJobsResponse{Jobs: got}, &v1.ListJobsResponse{Jobs: want}) {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
	})
}
