package slicechan

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"
)

func TestJobMessagesAreCompatible(t *testing.T) {
	hello, signals, limit := &Hello{Agent: "a"}, []Signal{{Seq: 1, Number: 10}}, new(int64(0))
	end, fail := &ScriptEnd{Code: 3}, &Fail{Message: "m"}
	for _, c := range []struct{ sent, got, want any }{
		{Down{Hello: hello, Ack: 2, Signals: signals, TimeLimit: limit, Suspended: true}, &JobDown{}, &JobDown{hello, 2, signals, limit, true}},
		{JobUp{1, &JobDone{end}, fail}, &Up{}, &Up{Seq: 1, Done: &Done{Script: end}, Fail: fail}},
	} {
		data, err := json.Marshal(c.sent)
		if err := errors.Join(err, json.Unmarshal(data, c.got)); err != nil || !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("decoding %s = %+v, %v; want %+v", data, c.got, err, c.want)
		}
	}
}
