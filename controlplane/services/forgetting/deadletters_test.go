package forgetting

import (
	"errors"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/seal"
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
	byCustomerID := &v1.ForgetRequest{Values: []string{"2"}, Columns: []string{"customer_id"}}
	byEmail := &v1.ForgetRequest{Values: []string{"Änn@example.org"}}
	for name, c := range map[string]struct {
		who      *v1.ForgetRequest
		layout   deadletter.Layout
		original string
		want     matchKind
	}{
		"searched column":         {byCustomerID, plain, "2,a@b,x", columnMatch},
		"leading zeros":           {byCustomerID, plain, ` "002",a@b,x,,`, columnMatch},
		"another column":          {byCustomerID, plain, "x,a@b,2", mentionOnly},
		"no pii column":           {&v1.ForgetRequest{Values: []string{"2"}}, plain, "2,a@b,x", mentionOnly},
		"file column order":       {byCustomerID, shuffled, `a@b;x;"q;r";2`, columnMatch},
		"contract column order":   {byCustomerID, shuffled, "2;x;q;7", mentionOnly},
		"tabs and empty fields":   {byCustomerID, deadletter.LayoutOf('\t', 3, []int{2, 1, 0}), "\t\t2", columnMatch},
		"extra field":             {byCustomerID, plain, "7,a@b,2,1", wordMatch},
		"value only in the error": {byCustomerID, plain, "7,a@b", noMatch},
		"no layout":               {byCustomerID, "", "7,a@b,2", wordMatch},
		"mismatched layout":       {byCustomerID, "44 3 0 9 1", "7,a@b,2", wordMatch},
		"an object":               {byCustomerID, "", `{"customerId":2}`, columnMatch},
		"a name with #":           {byCustomerID, "", `{"#Customer ID":2}`, columnMatch},
		"an invisible character":  {byCustomerID, "", `{"\ufeffcustomer\u00a0id":2}`, columnMatch},
		"another member":          {byCustomerID, "", `{"items":2}`, mentionOnly},
		"truncated object":        {byCustomerID, "", `{"items":2,`, wordMatch},
		"a pii column":            {byEmail, plain, "x, äNN@example.org ,1", columnMatch},
		"Latin-1":                 {byEmail, plain, "x,\xe4nn@example.org,1", columnMatch},
		"escaped":                 {byEmail, "", `{"email":"\u00e4nn@example.org"}`, columnMatch},
		"a longer text":           {byEmail, plain, "x,<änn@example.org>,1", columnMatch},
		"a joined address":        {byEmail, plain, "x,jo.änn@example.org,1", mentionOnly},
		"a longer address":        {byEmail, plain, "x,joänn@example.org,1", noMatch},
	} {
		who, err := subjectOf(c.who, nil)
		if err != nil {
			t.Fatal(err)
		}
		row := deadletter.Row{Step: "in", Source: "in", Err: errors.New("the record has 2 fields"), Original: []byte(c.original), Layout: c.layout}
		if got, err := who.matchDeadLetter(p, row.Append(nil, sealer), opener); got != c.want || err != nil {
			t.Errorf("%s: got match kind %d, want %d: %v", name, got, c.want, err)
		}
	}
}
