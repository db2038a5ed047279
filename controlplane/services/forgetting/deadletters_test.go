package forgetting

import (
	"errors"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/seal"
)

func TestDeadLettersAreMatchedByColumn(t *testing.T) {
	p := &plan.Plan{
		Blocks: []plan.Block{{Name: "in", Kind: plan.KindSource, Out: "row"}},
		Schemas: map[string]plan.Schema{"row": {Fields: []plan.Field{
			{Name: "customer_id", Type: "int64"}, {Name: "email", Type: "string", PII: "email"}, {Name: "items", Type: "int64"},
		}}},
	}
	pair, err := seal.NewKeyPair()
	if err != nil {
		t.Fatal(err)
	}
	sealer, sealerErr := seal.NewRowSealer(pair.Public, "h", "r")
	opener, err := seal.NewRowOpener(pair.Private, "h", "r")
	if err := errors.Join(sealerErr, err); err != nil {
		t.Fatal(err)
	}
	plain, shuffled := deadletter.LayoutOf(',', 3, []int{0, 1, 2}), deadletter.LayoutOf(';', 4, []int{3, 0, 1})
	two := &v1.ForgetRequest{Values: []string{"2"}, Columns: []string{"customer_id"}}
	ann := &v1.ForgetRequest{Values: []string{"Änn@example.org"}}
	for name, c := range map[string]struct {
		who      *v1.ForgetRequest
		layout   deadletter.Layout
		original string
		want     verdict
	}{
		"the column":               {two, plain, "2,a@b,x", theirs},
		"leading zeros":            {two, plain, ` "002",a@b,x,,`, theirs},
		"another column":           {two, plain, "x,a@b,2", mentioned},
		"no pii column":            {&v1.ForgetRequest{Values: []string{"2"}}, plain, "2,a@b,x", mentioned},
		"the file's order":         {two, shuffled, `a@b;x;"q;r";2`, theirs},
		"the contract's order":     {two, shuffled, "2;x;q;7", mentioned},
		"tabs and empty fields":    {two, deadletter.LayoutOf('\t', 3, []int{2, 1, 0}), "\t\t2", theirs},
		"a field too many":         {two, plain, "7,a@b,2,1", byWords},
		"only the error has it":    {two, plain, "7,a@b", other},
		"no layout":                {two, "", "7,a@b,2", byWords},
		"a layout of other fields": {two, "44 3 0 9 1", "7,a@b,2", byWords},
		"an object":                {two, "", `{"customerId":2}`, theirs},
		"a name with #":            {two, "", `{"#Customer ID":2}`, theirs},
		"an invisible character":   {two, "", `{"\ufeffcustomer\u00a0id":2}`, theirs},
		"another member":           {two, "", `{"items":2}`, mentioned},
		"a cut object":             {two, "", `{"items":2,`, byWords},
		"a pii column":             {ann, plain, "x, äNN@example.org ,1", theirs},
		"Latin-1":                  {ann, plain, "x,\xe4nn@example.org,1", theirs},
		"escaped":                  {ann, "", `{"email":"\u00e4nn@example.org"}`, theirs},
		"a longer text":            {ann, plain, "x,<änn@example.org>,1", mentioned},
		"a longer address":         {ann, plain, "x,joänn@example.org,1", other},
	} {
		who, err := subjectOf(c.who)
		if err != nil {
			t.Fatal(err)
		}
		row := deadletter.Row{Step: "in", Source: "in", Err: errors.New("the record has 2 fields"), Original: []byte(c.original), Layout: c.layout}
		if got, err := who.inDeadLetter(p, row.Append(nil, sealer), opener); got != c.want || err != nil {
			t.Errorf("%s: verdict %d, want %d: %v", name, got, c.want, err)
		}
	}
}
