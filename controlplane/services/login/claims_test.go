package login

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestGoogleVouchesOnlyForItsOwnAddresses(t *testing.T) {
	for members, want := range map[string]string{
		`"email": "ada@example.org", "hd": "example.org"`: "ada@example.org [ada@example.org]",
		`"email": "ada@Gmail.com"`:                        "ada@Gmail.com [ada@Gmail.com]",
		`"email": "ada@example.org"`:                      "7 []",
		`"email": "ada@gmail.com.example.org"`:            "7 []",
	} {
		var c claims
		if err := json.Unmarshal([]byte(`{"sub": "7", "email_verified": true, `+members+`}`), &c); err != nil {
			t.Fatal(err)
		}
		user, err := Settings{Issuer: googleIssuer, GroupsClaim: "email"}.userFromClaims(c)
		if got := fmt.Sprint(user.Name, " ", user.Groups); got != want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", members, got, err, want)
		}
	}
}
