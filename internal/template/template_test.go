package template

import (
	"strings"
	"testing"
)

func TestURI(t *testing.T) {
	for _, c := range []struct{ uri, value, want, fault string }{
		{uri: "file://out/${p}.csv", value: "2026-03-10T06:00:00+01:00", want: "file://out/2026-03-10T06:00:00+01:00.csv"},
		{uri: "file://out/${p}.csv", value: "2026/03/a..b", want: "file://out/2026/03/a..b.csv"},
		{uri: "file://../out/${p}/x.csv", value: "a b", want: "file://../out/a b/x.csv"},
		{uri: "file://${p}/x.csv", value: "../data", want: "file://../data/x.csv"},
		{uri: "file://${p}", value: "/data/*.csv", want: "file:///data/*.csv"},
		{uri: "file://out/sub/${p}.csv", value: "../../esc", fault: "parent directory"},
		{uri: "file://out/.${p}/x.csv", value: ".", fault: "parent directory"},
		{uri: "file://out/${p}${p}/x.csv", value: ".", fault: "parent directory"},
		{uri: "file://${p}.csv", value: "../esc", fault: "parent directory"},
		{uri: "file://${p}.csv", value: "/etc/esc", fault: "absolute path"},
		{uri: "delta://${p}_v2", value: "s3://other/t", fault: "absolute path"},
		{uri: "s3://lake/customers/${p}.csv", value: "*", fault: "wildcard"},
		{uri: "s3://lake/${p}", value: "../other/x", fault: "parent directory"},
		{uri: "smb://nas/share/${p}.csv", value: "a\nb", fault: "control character"},
		{uri: "https://example.org/rows?q=${p}&n=1", value: "a&admin=1 #+%", want: "https://example.org/rows?q=a%26admin%3D1%20%23%2B%25&n=1"},
		{uri: "https://example.org/rows?q=${p}", value: "..", want: "https://example.org/rows?q=.."},
		{uri: "https://example.org/users/${p}", value: "../admin?x", want: "https://example.org/users/..%2Fadmin%3Fx"},
		{uri: "https://example.org/users/${p}?all", value: "..", fault: "parent directory"},
		{uri: "https://example.org/${p}", value: "2026/06:00.csv", want: "https://example.org/2026/06:00.csv"},
		{uri: "https://example.org/${p}", value: "a/../b", fault: "parent directory"},
		{uri: "postgres://db.example.org/${p}", value: "shop?host=other", want: "postgres://db.example.org/shop%3Fhost%3Dother"},
		{uri: "file://${q}", fault: "unknown parameter"},
		{uri: "file://${p", fault: "missing }"},
	} {
		got, err := URI(c.uri, map[string]string{"p": c.value})
		if got != c.want || (err != nil) != (c.fault != "") || err != nil && !strings.Contains(err.Error(), c.fault) {
			t.Errorf("%s with %q: got %q, %v; want %q, %q", c.uri, c.value, got, err, c.want, c.fault)
		}
	}
}

func TestTextDoesNotExpandValues(t *testing.T) {
	got, err := Text("${a} and ${b}", map[string]string{"a": "${b}", "b": "../*"})
	if want := "${b} and ../*"; got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
