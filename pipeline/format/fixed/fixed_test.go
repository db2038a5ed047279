package fixed_test

import (
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	_ "github.com/runink/runink/pipeline/format/extras"
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/plaintext"
)

func read(file string, opts plan.ReadOptions) (lines, notes string, err error) {
	opts.SourceFormat = "fixed"
	text, err := plaintext.Open(strings.NewReader(file), &opts)
	if err != nil {
		return "", "", err
	}
	defer text.Close()
	b, err := io.ReadAll(text)
	return strings.TrimSuffix(string(b), "\n"), strings.Join(text.Notes, "; "), err
}

func TestColumns(t *testing.T) {
	for _, tc := range []struct {
		name, file string
		opts       plan.ReadOptions
		want       string
	}{
		{"left- and right-aligned", "NAME      CITY      SUM\r\nAda Lind  Köln      2,5\r\nBo        New York  100\r\n", plan.ReadOptions{}, `NAME,CITY,SUM|Ada Lind,Köln,"2,5"|Bo,New York,100`},
		{"names of two words", "FIRST NAME  UNIT PRICE\nAda                1.5\n                    20\n", plan.ReadOptions{}, "FIRST NAME,UNIT PRICE|Ada,1.5|,20"},
		{"values of two words", "ID  NAME     N\n1   Carl Ek  1\n2   Anna Ox  2\n", plan.ReadOptions{}, "ID,NAME,N|1,Carl Ek,1|2,Anna Ox,2"},
		{"title, horizontal rule and trailer", "Sales of May\n\nid  name\n--- -----\n  1 a b c\n  2 d\n\n(2 rows)\n", plan.ReadOptions{}, "id,name|1,a b c|2,d|(2 rows)"},
		{"misaligned line", "ID  NAME  N\n1   Al    1\n2   Annabel\n", plan.ReadOptions{}, "ID,NAME,N|1,Al,1|2   Annabel"},
		{"padded by cells", "name    town    n\n山田    京都    1\nEk      Lund    2\n", plan.ReadOptions{}, "name,town,n|山田,京都,1|Ek,Lund,2"},
		{"padded by characters", "name    town    n\n山田      京都      1\nEk      Lund    2\n", plan.ReadOptions{}, "name,town,n|山田,京都,1|Ek,Lund,2"},
		{"padded by bytes", "name      town      n\nИван  Омск  1\nEk        Lund      2\n", plan.ReadOptions{}, "name,town,n|Иван,Омск,1|Ek,Lund,2"},
		{"wide header and combining marks", "名前  数\nZoe\u0308    1\nEk    22\n", plan.ReadOptions{}, "名前,数|Zoe\u0308,1|Ek,22"},
		{"no-break spaces", strings.ReplaceAll("id  name\n1   Ada\n", " ", "\u00a0"), plan.ReadOptions{}, "id,name|1,Ada"},
		{"no header", "1   a\n22  b\n", plan.ReadOptions{NoHeader: true}, "1,a|22,b"},
		{"explicit widths", "001Ada12\n002Bö\n003Cy 12rest\n", plan.ReadOptions{Widths: []int{3, 3, 2}}, "001,Ada,12|002,Bö,|003Cy 12rest"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, _, err := read(tc.file, tc.opts); err != nil || strings.ReplaceAll(got, "\n", "|") != tc.want {
				t.Errorf("CSV = %q, %v; want %q (| is a newline)", got, err, tc.want)
			}
		})
	}
}

// A value after the sampled lines may extend into the spaces next to its column. If the value reaches into the next
// column, its line is not split.
func TestLaterLines(t *testing.T) {
	got, _, err := read("A    B\n"+strings.Repeat("a    b\n", 40_000)+"京都 b\naaaa bbbb\naaaaaa b\n", plan.ReadOptions{})
	if err != nil || !strings.HasSuffix(got, "京都,b\naaaa,bbbb\naaaaaa b") {
		t.Errorf("end of output = %q, %v; want %q", got[max(len(got)-30, 0):], err, "京都,b\naaaa,bbbb\naaaaaa b")
	}
}

func TestDetect(t *testing.T) {
	for file, want := range map[string]bool{
		"NAME  CITY\nAda   Oslo\n":        true,
		"full name\nAdam Lind\n":          false,
		"name,  city\nAda,   Oslo\n":      false,
		"a  title\nlong sentences\n":      false,
		"text\nsome  words\nmore  here\n": false,
	} {
		if fixed.Detect([]byte(file)) != want {
			t.Errorf("Detect(%q) = %t, want %t", file, !want, want)
		}
	}
}

func TestBadFiles(t *testing.T) {
	for file, want := range map[string]string{"\n": "empty", "001Ada\n002Bob\n": "no spaces separate", "a  b\n" + strings.Repeat("x", 17<<20): "line 2 is longer"} {
		if _, _, err := read(file, plan.ReadOptions{}); err == nil || !strings.Contains(err.Error(), want) || errs.HintOf(err) == "" {
			t.Errorf("got %v, want %q with a hint", err, want)
		}
	}
}

// FuzzText checks that no input makes the reader panic.
func FuzzText(f *testing.F) {
	f.Add("T\n\nA B  C\n--- --\n1 ä  x\n", true)
	f.Fuzz(func(t *testing.T, file string, header bool) {
		if _, _, err := read(file, plan.ReadOptions{NoHeader: !header}); err != nil && errs.HintOf(err) == "" && errs.KindOf(err) != errs.Unavailable {
			t.Errorf("error has no hint: %v", err)
		}
	})
}
