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
