package queries_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const herd = "analytics"

// site is a cluster whose slices write the parameter "text" to their sink. The tests in tools/e2e/sqlendpoint have real files.
type site struct{ *inprocess.Cluster }

func newSite(t *testing.T) site {
	c := inprocess.OneNode(t)
	agent := c.Worker("w1", inprocess.NewLiveSet())
	agent.Work = func(_ context.Context, as *v1.SliceAssignment) inprocess.Exit {
		return inprocess.Success(map[string]string{as.Outputs[0]: as.Params["text"]})
	}
	agent.Start()
	c.WaitReady("w1")
	return site{c}
}

// replace reads a different file for each text, because the catalog soon passes a mark on to every copy of a file.
func (s site) replace(table, text, pii string) {
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Version = 5
	p.Params = []plan.Param{{Name: "text", Type: "string", Default: text}}
	p.Schemas["row"] = plan.Schema{Name: "row", Fields: []plan.Field{{Name: "a", Type: "string", PII: pii}}}
	p.Blocks[0].URI = "file://" + strings.TrimSpace(text) + ".jsonl"
	p.Blocks[1].URI = plan.TableScheme + table
	p.Blocks[1].Format = "parquet"
	s.WaitSucceeded(s.Submit(p).Id)
}

func (s site) as(herd, role string) v1.QueryServiceClient {
	return v1.NewQueryServiceClient(s.DialAs(inprocess.Credential{Key: s.CreateKey(herd, role)}))
}

// resolve returns the request that reads the first of some tables that exists.
func (s site) resolve(client v1.QueryServiceClient, candidates ...string) *v1.ReadQueryFilesRequest {
	s.T.Helper()
	reference := &v1.TableReference{Candidates: candidates}
	resp, err := client.Resolve(s.Context(), &v1.ResolveQueryRequest{Herd: herd, Statement: "SELECT ?", Tables: []*v1.TableReference{reference, reference}})
	if err != nil || len(resp.Tables) != 1 {
		s.T.Fatalf("Resolve = %v, %v; want one table", resp, err)
	}
	t := resp.Tables[0]
	return &v1.ReadQueryFilesRequest{Herd: herd, Query: resp.Query, Table: t.Name, Masks: t.Masks, Files: t.Files}
}

func (s site) read(client v1.QueryServiceClient, req *v1.ReadQueryFilesRequest) (text string, _ error) {
	stream, err := client.Read(s.Context(), req)
	for err == nil {
		var chunk *v1.ReadQueryFilesResponse
		chunk, err = stream.Recv()
		text += string(chunk.GetData())
	}
	if errors.Is(err, io.EOF) {
		return text, nil
	}
	return text, err
}

func TestReadGivesOnlyWhatTheCallerHasResolved(t *testing.T) {
	s := newSite(t)
	s.PutHerd("other", nil)
	viewer, runner := s.as(herd, "viewer"), s.as(herd, "runner")
	s.replace("u", "other\n", "")
	s.replace("t", "personal\n", "email")
	personal, masked := s.resolve(runner, "t"), s.resolve(viewer, "t")
	s.replace("t", "public\n", "")
	public := s.resolve(viewer, "shop.u", "PUBLIC.U", "t")
	if text, err := s.read(runner, personal); text != "personal\n" || personal.Masks != "" || masked.Masks == "" {
		t.Errorf("a runner reads %q, %v with the masks %q; a viewer has %q", text, err, personal.Masks, masked.Masks)
	}
	if text, err := s.read(viewer, public); text != "other\n" {
		t.Errorf("a viewer reads %q, %v", text, err)
	}
	latest := s.resolve(viewer, "t")
	for name, test := range map[string]struct {
		client v1.QueryServiceClient
		req    *v1.ReadQueryFilesRequest
		want   errs.Kind
	}{
		"another's query": {viewer, personal, errs.Denied},
		"another herd":    {s.as("other", "admin"), public, errs.NotFound},
		"no query":        {viewer, &v1.ReadQueryFilesRequest{Herd: herd, Table: "u", Files: public.Files}, errs.Denied},
		"another table":   {viewer, &v1.ReadQueryFilesRequest{Herd: herd, Query: public.Query, Table: "t", Files: personal.Files}, errs.Denied},
		"another's files": {viewer, &v1.ReadQueryFilesRequest{Herd: herd, Query: public.Query, Table: "u", Files: personal.Files}, errs.Conflict},
		"an old version":  {viewer, &v1.ReadQueryFilesRequest{Herd: herd, Query: latest.Query, Table: "t", Masks: latest.Masks, Files: personal.Files}, errs.Conflict},
		"without masks":   {viewer, &v1.ReadQueryFilesRequest{Herd: herd, Query: masked.Query, Table: "t", Files: masked.Files}, errs.Conflict},
	} {
		if text, err := s.read(test.client, test.req); text != "" || !errors.Is(err, test.want) {
			t.Errorf("%s: got %q, %v; want %v", name, text, err, test.want)
		}
	}
}

func TestLog(t *testing.T) {
	s := newSite(t)
	s.replace("t", "a\n", "email")
	admin := s.as(herd, "admin")
	s.resolve(admin, "t")
	s.resolve(s.as(herd, "viewer"), "t")
	if resp, err := admin.Resolve(s.Context(), &v1.ResolveQueryRequest{Herd: herd, Tables: []*v1.TableReference{{Candidates: []string{"none"}}}}); err != nil || resp.Query != 0 {
		t.Errorf("Resolve = %v, %v; want no record", resp, err)
	}
	s.replace("t", "b\n", "email")
	s.resolve(admin, "t")
	expect := func(req *v1.QueryLogRequest, want string) {
		t.Helper()
		resp, err := admin.Log(s.Context(), req)
		got := ""
		for _, q := range resp.GetQueries() {
			got += fmt.Sprintf("%d:%d,%t ", q.Number, q.Tables[0].Version, q.Tables[0].Masked)
		}
		if got != want || err != nil {
			t.Errorf("Log(%v) = %q, %v; want %q", req, got, err, want)
		}
	}
	expect(&v1.QueryLogRequest{Herd: herd}, "3:2,false 2:1,true 1:1,false ")
	expect(&v1.QueryLogRequest{Herd: herd, Before: 3, Limit: 1}, "2:1,true ")

	if _, err := v1.NewTableServiceClient(s.Operator()).Drop(s.Context(), &v1.DropTableRequest{Herd: herd, Name: "t"}); err != nil {
		t.Fatal(err)
	}
	expect(&v1.QueryLogRequest{Herd: herd, Limit: 1}, "3:2,false ")
}
