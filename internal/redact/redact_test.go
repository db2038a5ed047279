package redact

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestFrom(t *testing.T) {
	for name, test := range map[string]struct{ secret, text, want string }{
		"plain":           {"hunter2\n", "pw=hunter2, again hunter2.", "pw=[secret], again [secret]."},
		"too short":       {"abc", "abc", "abc"},
		"quoted":          {`a"b<c`, `"a\"b<c" "a\"b\u003cc"`, `"[secret]" "[secret]"`},
		"in a URL":        {"a b/c", "?p=a+b%2Fc /a%20b%2Fc", "?p=[secret] /[secret]"},
		"in Base64":       {"ann:hunter", "Basic YW5uOmh1bnRlcg==", "Basic [secret]=="},
		"a password":      {"ann:hunter2", "user ann has hunter2", "user ann has [secret]"},
		"a URL's":         {"postgres://ann:hunter2@db/shop", "db rejects hunter2", "db rejects [secret]"},
		"a JSON member":   {`{"SecretAccessKey": "0123456789"}`, "SecretAccessKey 0123456789", "SecretAccessKey [secret]"},
		"one of its rows": {"first line\nsecond line", "> second line", "> [secret]"},
		"overlapping":     {"abab", "-ababab-", "-[secret]-"},
	} {
		if got := New(map[string][]byte{"s": []byte(test.secret)}).From(test.text); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
	if got := Unknown().From("any text"); got != Placeholder {
		t.Errorf("with unknown secrets: got %q", got)
	}
}

func TestChunksDoNotMatter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.StringMatching(`[ab]{4,7}`)
		first, second := value.Draw(t, "first"), value.Draw(t, "second")
		secrets := New(map[string][]byte{"first": []byte(first), "second": []byte(second)})
		chunks := rapid.SliceOf(rapid.StringMatching(`[ab]{0,6}`)).Draw(t, "chunks")
		stream, got := Stream{Secrets: secrets}, ""
		for _, chunk := range chunks {
			got += string(stream.Next([]byte(chunk)))
		}
		got += string(stream.End())
		if want := secrets.From(strings.Join(chunks, "")); got != want || strings.Contains(got, first) || strings.Contains(got, second) {
			t.Fatalf("got %q, want %q without the secrets", got, want)
		}
	})
}

func TestLinesAreNotHeldBack(t *testing.T) {
	stream := Stream{Secrets: New(map[string][]byte{"s": []byte("hunter2")})}
	if got := string(stream.Next([]byte("hunting\nhunt"))); got != "hunting\n" {
		t.Errorf("got %q, want the complete line", got)
	}
}
