package forgetting

import (
	"os"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/plan"
)

func TestEscapedValuesAreFound(t *testing.T) {
	s := newSubject(pii.NewSubjects(nil, "o'brien@example.org", "Zoë Lee", "7"), nil)
	for text, want := range map[string]verdict{
		"id,name\n1,ZOË LEE\n":             present,
		`{"name":"a\nZo\u00eb Lee"}`:       present,
		`WHERE a = 'o''brien@example.org'`: present,
		`<a>o&#39;brien@example.org</a>`:   present,
		`/people/Zo%C3%AB%20Lee`:           present,
		"id\n7\n":                          present,
		"id,name\n77,Zoë Leeds\n":          absent,
		"id,name\n1,Zo\xeb Lee\n":          unreadable,
		"PAR1\x00":                         unreadable,
	} {
		if got, err := searchText(strings.NewReader(text), s.values); got != want || err != nil {
			t.Errorf("%q has verdict %d, want %d: %v", text, got, want, err)
		}
	}
	for text, want := range map[string]string{"name = 'Zoë Lee' LIMIT 7": "name = '[erased]' LIMIT 7", "a = 'o''brien@example.org'": "[erased]"} {
		if got := s.redact(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestLateReadersOfOtherTablesAreIgnored(t *testing.T) {
	w := &sweep{foundInTables: map[string]bool{"people": true}, record: &v1.Forgetting{}}
	for table, want := range map[string]bool{"people": true, "prices": false} {
		if got := w.readsFoundRows(&model.Spec{Herd: "h", TableReads: []model.TableRead{{Table: table}}}); got != want {
			t.Errorf("a reader of %s is reported: %t, want %t", table, got, want)
		}
	}
}

func TestScheduledCSVKeepsOtherRowsExactly(t *testing.T) {
	fields := []plan.Field{{Name: "email", Type: "string", PII: "email"}, {Name: "note", Type: "string"}}
	filter := newSubject(pii.NewSubjects(nil, "ann@example.org"), nil).csvFilter(fields)
	const header, bob, about = "Note;EMail\r\n", "\"two\nlines\";bob@example.org\r\n", "knows ann@example.org;cy@example.org"
	file, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteString(header + "a;ann@example.org\r\n" + bob + "\"b\nc\";Ann <ann@example.org>\r\n" + about); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if n, err := filter(file, &out); err != nil || n.Dropped != 2 || n.mentioned != 1 || out.String() != header+bob+about {
		t.Errorf("got %+v and %q: %v", n, out.String(), err)
	}
}
