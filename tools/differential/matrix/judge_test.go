package matrix

import "testing"

func TestJudge(t *testing.T) {
	value := func(typ, text string) answer { return answer{column: column{typ, []*string{&text}}, status: answered} }
	one := value("INTEGER", "1")
	two := value("INTEGER", "2")
	refusal := answer{status: refused}
	rejection := answer{status: rejected}
	for name, test := range map[string]struct {
		got, meaning, other answer
		want                verdict
	}{
		"the meaning decides":        {one, one, two, right},
		"the other meaning":          {two, one, two, wrongValue},
		"no row":                     {answer{status: answered}, one, one, wrongValue},
		"another type":               {value("DOUBLE", "1.0"), one, one, wrongType},
		"large integers are exact":   {value("BIGINT", "9007199254740992"), value("UBIGINT", "9007199254740993"), refusal, wrongValue},
		"infinities have signs":      {value("DOUBLE", "inf"), refusal, value("DOUBLE", "-Infinity"), wrongValue},
		"both answer alike":          {refusal, one, value("DECIMAL", "1.00"), wrongRefusal},
		"alike structs":              {refusal, value("STRUCT", "{'a': 2, 'b': NULL}"), value(otherType, "(2,)"), wrongRefusal},
		"only one has the type":      {refusal, one, answer{status: absent}, open},
		"only one has the overload":  {refusal, one, refusal, open},
		"the overload lacks a value": {rejection, one, refusal, wrongRejection},
		"the databases disagree":     {rejection, one, two, open},
		"only the other has it":      {two, refusal, one, wrongValue},
		"both fail":                  {one, rejection, refusal, wrongAnswer},
		"all fail":                   {refusal, rejection, rejection, bothFail},
		"a panic is not an error":    {answer{status: crashed}, rejection, rejection, crash},
	} {
		if got := (comparison{got: test.got, meaning: test.meaning, other: test.other}).judge(); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestBasicOperatorsAreRequiredForEveryType(t *testing.T) {
	one := answer{column: column{"INTEGER", []*string{new("1")}}, status: answered}
	c := comparison{got: answer{status: refused}, meaning: one, other: answer{status: absent}, isBasic: true}
	if got := c.judge(); got != wrongRefusal {
		t.Errorf("got %q, want %q", got, wrongRefusal)
	}
}

func TestIntervalLengths(t *testing.T) {
	for _, test := range []struct {
		a, b    string
		isEqual bool
	}{
		{"2 days", "48:00:00", true},
		{"{'a': 1, 'b': 1 month -1 day}", "{'a': 1, 'b': '28 days 24:00:00'}", true},
		{"[1 year, NULL]", `{"12 mons",NULL}`, true},
		{"{'a': 1, 'b': 2 days}", "{'a': 2, 'b': '48:00:00'}", false},
		{"[1 day, 2 days]", "[2 days, 1 day]", false},
		{"2 days", "48:00:00.000001", false},
	} {
		if got := intervalLengths(test.a) == intervalLengths(test.b); got != test.isEqual {
			t.Errorf("%s and %s: got equal = %v", test.a, test.b, got)
		}
	}
}
