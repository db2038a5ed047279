package sqltext

import (
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestCut(t *testing.T) {
	// A bar marks the end of the first statement.
	for _, marked := range []string{
		"a;| b;", "';''; ';|;", `"a;";|`, `E'\';';|`, `'\';|'`, "$x$;$$;$x$;|", "a$$;|$$", "${a};|", "-- ;\n;|", "/* /* ; */ ; */;|", "';", "/* ;", "a",
	} {
		want, wantRest, wantFound := strings.Cut(marked, "|")
		if got, rest, found := Cut(want + wantRest); got != want || rest != wantRest || found != wantFound {
			t.Errorf("%s: got %q, %q, %t", marked, got, rest, found)
		}
	}
}

func TestStripExplain(t *testing.T) {
	for _, tt := range []struct {
		text, want       string
		explain, analyze bool
	}{
		{"select explain", "select explain", false, false},
		{"explained", "explained", false, false},
		{"Explain(select 1)", "       (select 1)", true, false},
		{"/**/EXPLAIN\nanalyze x", "/**/       \n        x", true, true},
	} {
		if got, explain, analyze := StripExplain(tt.text); got != tt.want || explain != tt.explain || analyze != tt.analyze {
			t.Errorf("%q: got %q, %t, %t", tt.text, got, explain, analyze)
		}
	}
}

func TestFormat(t *testing.T) {
	for text, want := range map[string]string{
		"select a,b as end from t left join u using(a) where a>=1\nand b is distinct from 'x\n y'": "SELECT a, b AS end\nFROM t\nLEFT JOIN u USING(a)\nWHERE a>=1\n  AND b IS DISTINCT FROM 'x\n y'\n",

		"-- top\nwith q as (select 1) select extract(day from d) -- why\nfrom q": "-- top\nWITH q AS (\n  SELECT 1\n)\nSELECT extract(day FROM d) -- why\nFROM q\n",

		"select 'open": "select 'open",
	} {
		if got := Format(text, ""); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
}

var testCatalog = Catalog{
	Tables: []string{"orders", "old-shops"}, Functions: []string{"sum"}, Params: []string{"least"},
	Columns: func(t Table) []plan.Field {
		return map[string][]plan.Field{"orders": {{Name: "shop"}, {Name: "Unit price"}}, "read('a.csv')": {{Name: "share"}}}[t.Text]
	},
}

func TestComplete(t *testing.T) {
	for marked, want := range map[string]string{
		"sel|":                                     "SELECT",
		"select su|":                               "sum",
		"select * from |":                          `orders "old-shops"`,
		"with ours as (select 1) from a, ou|":      "ours",
		"select sh| from orders, read('a.csv')":    "shop share",
		"select a.| from orders, read('a.csv') a":  "share",
		"select unit| from orders":                 `"Unit price"`,
		`select "u|" from orders`:                  `"Unit price`,
		"select extract(day from sh|) from orders": "shop",
		"select 1 from orders order by 1, sh|":     "shop",
		"select 1 from orders; select sh|":         "",
		"select ${|":                               "${least}",
		"select 's|":                               "",
		"-- s|":                                    "",
	} {
		before, after, _ := strings.Cut(marked, "|")
		_, candidates := testCatalog.Complete(before+after, len(before))
		var got []string
		for _, c := range candidates {
			got = append(got, c.Text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", marked, got, want)
		}
	}
}

// Formatting keeps every token and is idempotent, and no text or position causes a panic.
func FuzzText(f *testing.F) {
	f.Add("with q as (select e'\\'', $a$;$a$ /* /* */ */) select o.\"a\" -- c\r, ${p} from orders o;", uint(60))
	f.Fuzz(func(t *testing.T, text string, at uint) {
		offset := int(at % uint(len(text)+1))
		testCatalog.Complete(text, offset)
		testCatalog.Describe(text, offset)
		formatted := Format(text, " ")
		same := func(a, b token) bool { return a.text == b.text || a.kind == word && a.is(b.text) }
		if !slices.EqualFunc(slices.Collect(scan(text)), slices.Collect(scan(formatted)), same) || Format(formatted, " ") != formatted {
			t.Errorf("%q became %q", text, formatted)
		}
	})
}
