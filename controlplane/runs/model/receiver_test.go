package model

import (
	"errors"
	"testing"

	"github.com/runink/runink/internal/errs"
)

func TestReceiverOf(t *testing.T) {
	for address, want := range map[string]string{
		"":                               "",
		"fluent://logs.example.com:1":    "fluent://logs.example.com:1",
		"fluent://logs.example.com":      "fluent://logs.example.com:24224",
		"fluent://[2001:db8::1]:24225":   "fluent://[2001:db8::1]:24225",
		"logs.example.com:24224":         "refused",
		"http://logs.example.com":        "refused",
		"fluent+tls://logs.example.com":  "fluent+tls://logs.example.com:24224",
		"fluent://:24224":                "refused",
		"fluent://logs.example.com:0":    "refused",
		"fluent://logs.example.com:x":    "refused",
		"fluent://a:b@logs.example.com":  "refused",
		"fluent://logs.example.com/path": "refused",
	} {
		got, err := ParseReceiver(address)
		if want == "refused" {
			if !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" {
				t.Errorf("ReceiverOf(%q) = %v, %v; want Invalid with a hint", address, got, err)
			}
		} else if err != nil || got.Address != want {
			t.Errorf("ReceiverOf(%q) = %q, %v; want %q", address, got.Address, err, want)
		}
	}
}
