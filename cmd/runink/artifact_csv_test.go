package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"testing"

	"pgregory.net/rapid"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func TestCSVMergerKeepsOneHeader(t *testing.T) {
	for _, tc := range []struct {
		name  string
		parts []string
		want  string
		bad   bool
	}{
		{"none", nil, "", false},
		{"one", []string{"a,b\n1,2\n"}, "a,b\n1,2\n", false},
		{"two", []string{"a,b\n1,2\n", "a,b\n3,4\n"}, "a,b\n1,2\n3,4\n", false},
		{"without rows", []string{"a\n", "a\n1\n", "a\n"}, "a\n1\n", false},
		{"an empty part", []string{"", "a\n1\n", "", "a\n2\n"}, "a\n1\n2\n", false},
		{"a line break in a name", []string{"\"a\nb\",c\n1,2\n", "\"a\nb\",c\n3,4\n"}, "\"a\nb\",c\n1,2\n3,4\n", false},
		{"a different header", []string{"a,b\n1,2\n", "b,a\n3,4\n"}, "", true},
		{"a longer header", []string{"a\n1\n", "a,b\n3,4\n"}, "", true},
		{"no header", []string{"a\n1\n", "2\n3\n"}, "", true},
		{"truncated", []string{"a\n1\n", "a"}, "", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			rapid.Check(t, func(rt *rapid.T) {
				var out bytes.Buffer
				o := &csvMerger{w: &out, output: "s"}
				err := func() error {
					for _, p := range tc.parts {
						for len(p) > 0 { // split the part into writes of random sizes
							n := rapid.IntRange(1, len(p)).Draw(rt, "n")
							if k, err := o.Write([]byte(p[:n])); err != nil || k != n {
								return errors.Join(err)
							}
							p = p[n:]
						}
						if err := o.endPart(); err != nil {
							return err
						}
					}
					return nil
				}()
				switch {
				case tc.bad && (errs.KindOf(err) != errs.Corrupt || errs.HintOf(err) == ""):
					rt.Fatalf("error = %v with output %q, want Corrupt with a hint", err, out.String())
				case !tc.bad && (err != nil || out.String() != tc.want):
					rt.Fatalf("merged output = %q, %v; want %q", out.String(), err, tc.want)
				}
			})
		})
	}
}

// An output with two parts is fetched as one file. If its format has a header, the header appears once. The format
// decides this, not the file name.
func TestFetchOutputWithTwoParts(t *testing.T) {
	c := startRealCluster(t)
	c.mustRun("herd", "put", "analytics")
	api := c.client()
	store := func(b []byte) string {
		sum := sha256.Sum256(b)
		digest := "sha256:" + hex.EncodeToString(sum[:])
		if err := upload(t, api, &v1.UploadBlobRequest{Herd: "analytics", Digest: digest, Size: int64(len(b)), Data: b}); err != nil {
			t.Fatal(err)
		}
		return digest
	}
	for _, tc := range []struct {
		name, uri, format string
		parts             []string
		want              string
		kind              error
	}{
		{"csv", "file://o.csv", "csv", []string{"a,b\n1,2\n", "a,b\n3,4\n"}, "a,b\n1,2\n3,4\n", nil},
		{"csv with another extension", "file://o.txt", "csv", []string{"a,b\n1,2\n", "a,b\n3,4\n"}, "a,b\n1,2\n3,4\n", nil},
		{"jsonl", "file://o.jsonl", "jsonl", []string{"{\"a\":1}\n", "{\"a\":1}\n"}, "{\"a\":1}\n{\"a\":1}\n", nil},
		{"jsonl with another extension", "file://o.csv", "jsonl", []string{"{\"a\":1}\n", "{\"a\":1}\n"}, "{\"a\":1}\n{\"a\":1}\n", nil},
		{"different headers", "file://o.csv", "csv", []string{"a,b\n1,2\n", "a,c\n3,4\n"}, "a,b\n1,2\n", errs.Corrupt},
	} {
		var b bytes.Buffer
		out := &v1.RunOutput{Block: "s", Uri: tc.uri}
		for _, p := range tc.parts {
			out.Parts = append(out.Parts, &v1.OutputPart{Digest: store([]byte(p)), Bytes: int64(len(p))})
		}
		err := fetchOutput(t.Context(), api, runWithSink(tc.format), out, nil, &b)
		if !errors.Is(err, tc.kind) || b.String() != tc.want {
			t.Errorf("%s: fetchOutput = %q, %v; want %q, %v", tc.name, b.String(), err, tc.want, tc.kind)
		}
	}

	var b bytes.Buffer
	run := runWithSink("csv")
	out := &v1.RunOutput{Block: "s", Uri: "file://o.csv", Parts: []*v1.OutputPart{{Digest: store([]byte("a,b\n=1+1,-2\n"))}, {Digest: store([]byte("a,b\nx,@y\n"))}}}
	if err := fetchForSpreadsheet(t.Context(), api, run, out, nil, &b); err != nil || b.String() != "a,b\n'=1+1,-2\nx,'@y\n" {
		t.Errorf("fetchForSpreadsheet = %q, %v; want the formula cells escaped", b.String(), err)
	}
	run = runWithSink("jsonl")
	if err := fetchForSpreadsheet(t.Context(), api, run, out, nil, &b); !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" {
		t.Errorf("fetchForSpreadsheet of JSON output = %v, want Invalid with a hint", err)
	}
}

// runWithSink returns a run that has a sink named "s".
func runWithSink(format string) *v1.Run {
	return &v1.Run{Blocks: []*v1.RunBlock{{Name: "s", Kind: "sink", Format: format}}}
}
