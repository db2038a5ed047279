package xmlrows_test

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	_ "github.com/runink/runink/pipeline/format/extras"
	"github.com/runink/runink/pipeline/format/plaintext"
)

func read(file string, opts plan.ReadOptions) (lines, notes string, err error) {
	opts.SourceFormat = "xml"
	text, err := plaintext.Open(strings.NewReader(file), &opts)
	if err != nil {
		return "", "", err
	}
	defer text.Close()
	b, err := io.ReadAll(text)
	return strings.TrimSuffix(string(b), "\n"), strings.Join(text.Notes, "; "), err
}

func TestRows(t *testing.T) {
	for _, tc := range []struct{ name, file, element, want, note string }{
		{"attributes and children", `<all><p id="1"><name> Ada </name></p><p id="007"><name/></p></all>`, "", `{"id":1,"name":"Ada"} {"id":"007","name":null}`, "<p> element is a row"},
		{"one row", `<all><p id="1"><tel>1</tel><tel>2</tel><a>x</a></p></all>`, "", `{"id":1,"tel":[1,2],"a":"x"}`, "<p> element is a row"},
		{"rows in a wrapper", `<r><made>today</made><list><p a="1"/><p a="2"/></list></r>`, "", `{"a":1} {"a":2}`, `"made" are outside`},
		{"plain values", `<r><n>1</n><n>x</n></r>`, "", `{"n":1} {"n":"x"}`, ""},
		{"explicit row element", `<r><o id="1"><l n="1"/></o><o id="2"><l n="2"/></o></r>`, "l", `{"n":1} {"n":2}`, `"o" are outside`},
		{"root has the same name as the rows", `<row><row a="1"/><row a="2"/></row>`, "", `{"a":1} {"a":2}`, ""},
		{"nested values", `<r><p a="1"><a>2</a><sum of="EUR">1.50</sum></p></r>`, "", `{"attribute a":1,"a":2,"sum":{"of":"EUR","text":1.50}}`, ""},
		{"namespaces", `<r xmlns="u" xmlns:i="http://www.w3.org/2001/XMLSchema-instance"><p xmlns:x="v"><x:a>1</x:a><b i:nil="true"/></p></r>`, "", `{"a":1,"b":null}`, ""},
		{"text with and without attributes", `<r><w>a</w><w n="1">b</w></r>`, "", `{"w":"a"} {"n":1,"text":"b"}`, ""},
		{"attribute without its namesake", `<r><p a="1"/><p a="2"><a>3</a></p></r>`, "", `{"attribute a":1} {"attribute a":2,"a":3}`, ""},
		{"text without its namesake", `<r><p><c n="1">a</c></p><p><c text="t">b</c></p></r>`, "", `{"c":{"n":1,"own text":"a"}} {"c":{"text":"t","own text":"b"}}`, ""},
		{"prefix", `<r xmlns:s="u" xmlns:t="v" xmlns:also="u"><s:p a="1"/><t:p a="2"/><also:p a="3"/></r>`, "also:p", `{"a":1} {"a":3}`, ""},
		{"undeclared prefix", `<r><s:p a="1"/><p a="2"/></r>`, "s:p", `{"a":1}`, ""},
		{"escapes", `<!DOCTYPE r><r><p><a><![CDATA[<"]]><!-- no -->&amp;&#228;</a></p></r>`, "", `{"a":"<\"&ä"}`, ""},
		{"a declared encoding", "<?xml version='1.0' encoding='ISO-8859-1'?><r><p a='K\xf6ln'/></r>", "", `{"a":"Köln"}`, ""},
		{"longer than the inspected head", "<r>" + strings.Repeat("<p><a>1</a></p>", 80_000) + "</r>", "", strings.Repeat(` {"a":1}`, 80_000)[1:], ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, notes, err := read(tc.file, plan.ReadOptions{Element: tc.element})
			if err != nil || strings.ReplaceAll(got, "\n", " ") != tc.want || !strings.Contains(notes, tc.note) {
				t.Errorf("rows = %.200s, notes = %q, error %v; want %.200s with note %q", got, notes, err, tc.want, tc.note)
			}
		})
	}
}

func TestBadDocuments(t *testing.T) {
	for _, tc := range []struct{ name, file, want string }{
		{"CSV", "a,b\n", "no XML element"},
		{"a web page", "<html><body/></html>", "web page"},
		{"no rows", "<r><q/></r>", "no <p> element"},
		{"truncated after a row", "<r>\n<p a='1'/>\n", "line 3, column 1: unexpected end of file inside"},
		{"mismatched end tag", "<r>\n<p></q></r>", "line 2"},
		{"text after the root", "<r><p/></r>\nrest", "line 2, column 5: text outside the root"},
		{"custom entity", `<!DOCTYPE r [<!ENTITY e "x">]><r><p>&e;</p></r>`, "&e;"},
		{"too deep", strings.Repeat("<a>", 200), "nested more than 100"},
		{"oversized row", "<r><p>" + strings.Repeat("x", 17<<20), "longer than 16 MiB"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if _, _, err := read(tc.file, plan.ReadOptions{Element: "p"}); err == nil || !strings.Contains(err.Error(), tc.want) || errs.HintOf(err) == "" {
				t.Errorf("got %v, want %q with a hint", err, tc.want)
			}
		})
	}
}

// FuzzDocument checks that the output is always valid JSON.
func FuzzDocument(f *testing.F) {
	f.Add(`<r><p a="1"><b>x</b><b/>y</p><p/></r>`)
	f.Fuzz(func(t *testing.T, file string) {
		got, _, err := read(file, plan.ReadOptions{})
		for line := range strings.Lines(got) {
			if err == nil && !json.Valid([]byte(line)) {
				t.Errorf("invalid JSON: %s", line)
			}
		}
	})
}
