package tables_test

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestReadingAnotherHerd(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("first", "ann\n")
	s.run(pipeline{Reads: []string{"first"}, Writes: []string{"second"}})
	s.replace("tagged", "bob\n")
	s.run(pipeline{Text: "cy\n", File: "loaded.jsonl", Writes: []string{"loaded"}})
	s.must(v1.NewHerdServiceClient(s.Operator()).Put(s.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "my-lab"}}))
	request := func(compiled *plan.Plan) *v1.SubmitRunRequest {
		compiled.Herd = ""
		upload := func(data []byte) string {
			digest, err := inprocess.Upload(s.Context(), s.Operator(), "my-lab", data)
			s.must(nil, err)
			return digest
		}
		input := &v1.RunInput{Block: "in", File: "in.jsonl", Digest: upload([]byte("{}\n")), Size: 3}
		return &v1.SubmitRunRequest{Herd: "my-lab", BundleDigest: upload(inprocess.BundleOf(t, compiled)), Inputs: []*v1.RunInput{input}}
	}
	inLab := func(p pipeline) *v1.SubmitRunRequest { return request(p.Plan()) }
	withView := func(digest string) *v1.SubmitRunRequest {
		compiled := pipeline{}.Plan()
		compiled.Definitions = map[string]string{herd + ".public.v": digest}
		return request(compiled)
	}
	for name, want := range map[string]string{"second": "ann\n", "tagged": "bob\n", "loaded": "cy\n"} {
		run, err := s.Runs().Submit(s.Context(), inLab(pipeline{Reads: []string{herd + ".public." + name}, Writes: []string{name}}))
		if s.must(nil, err); s.outputOf(s.WaitSucceeded(run.Id)) != want {
			t.Errorf("the copy of %s does not have %q", name, want)
		}
	}
	s.run(pipeline{File: "other.jsonl", Writes: []string{"first"}, Column: email})
	s.setTag("tagged", &v1.CatalogEdit{AddTags: []string{"pii"}})
	s.tagDataset("file://loaded.jsonl", &v1.CatalogEdit{AddTags: []string{"pii"}})
	for _, name := range []string{"second", "tagged", "loaded"} {
		if copied, err := s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: "my-lab", Name: name}); err != nil || copied.Columns[0].Pii == "" {
			t.Errorf("the copy is %v, %v; want the late mark", copied, err)
		}
	}

	admin := s.DialAs(inprocess.Credential{Key: s.CreateKey("my-lab", "admin")})
	for _, name := range []string{"second", "absent"} {
		req := inLab(pipeline{Reads: []string{herd + ".public." + name}})
		expectError(t, inprocess.ErrOf(v1.NewRunServiceClient(admin).Submit(s.Context(), req)), "requires the runner role in herd "+herd)
	}
	expectError(t, inprocess.ErrOf(v1.NewRunServiceClient(admin).Submit(s.Context(), withView("any"))), "requires the runner role in herd "+herd)
	expectError(t, inprocess.ErrOf(s.Runs().Submit(s.Context(), withView("any"))), "herd "+herd+" does not have the definition of v ")
	req := inLab(pipeline{Reads: []string{herd + ".public.second"}, On: []string{"x"}})
	expectError(t, inprocess.ErrOf(s.schedules().Put(s.Context(), &v1.PutScheduleRequest{Herd: req.Herd, BundleDigest: req.BundleDigest, Inputs: req.Inputs})), "a schedule cannot read")
	expectError(t, inprocess.ErrOf(s.Runs().Submit(s.Context(), inLab(pipeline{Reads: []string{"my-lab.public.t"}, Writes: []string{"t"}}))), "under two names")
}
