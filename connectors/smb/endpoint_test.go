package smb

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestPlan(t *testing.T) {
	for uri, want := range map[string]connector.Facts{
		"smb://files.example.org/sales/day=${day}/": {Hosts: []string{"files.example.org:445"}, Namespace: "smb://files.example.org", Name: "sales/day=${day}/"},
		"smb://[fd00::1]:1445/sales/*.csv":          {Hosts: []string{"[fd00::1]:1445"}, Namespace: "smb://fd00::1", Name: "sales/*.csv"},
		"smb://files/sales":                         {Hosts: []string{"files:445"}, Namespace: "smb://files", Name: "sales/"},
	} {
		if got, err := (&client{}).Plan(connector.Endpoint{URI: uri}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Plan(%s) = %+v, %v; want %+v", uri, got, err, want)
		}
	}
	if got, err := (&client{}).Plan(connector.Endpoint{URI: "smb://files/sales/day={day}/a.csv", Sink: true}); err != nil || !got.Once || !got.Files {
		t.Errorf("Plan() of a sink = %+v, %v; want Once and Files", got, err)
	}
}

func TestPlanErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		uri, option, field string
		sink               bool
	}{
		"no share":                  {uri: "smb://files", field: "uri"},
		"no server":                 {uri: "smb:///sales/a.csv", field: "uri"},
		"two servers":               {uri: "smb://a,b/sales/a.csv", field: "uri"},
		"credentials":               {uri: "smb://ann@files/sales/a.csv", field: "uri"},
		"backslashes":               {uri: `smb://files\sales\a.csv`, field: "uri"},
		"a parameter as the server": {uri: "smb://${day}/sales/a.csv", field: "uri"},
		"a column as the share":     {uri: "smb://files/{shop}/a.csv", field: "uri", sink: true},
		"out of the share":          {uri: "smb://files/sales/../a.csv", field: "uri"},
		"a directory as a sink":     {uri: "smb://files/sales/out/", field: "uri", sink: true},
		"the share as a sink":       {uri: "smb://files/sales", field: "uri", sink: true},
		"a bad pattern":             {uri: "smb://files/sales/a[", field: "uri"},
		"an unknown option":         {uri: "smb://files/sales/a", option: "region", field: "region"},
	} {
		e := connector.Endpoint{URI: tt.uri, Sink: tt.sink}
		if tt.option != "" {
			e.Options = map[string]string{tt.option: "x"}
		}
		_, err := (&client{}).Plan(e)
		if e, ok := errors.AsType[*connector.Error](err); !ok || e.Field != tt.field || e.Hint == "" || !e.Permanent {
			t.Errorf("%s: error = %#v, want a permanent error in field %s", name, err, tt.field)
		}
	}
}

func TestEgress(t *testing.T) {
	connectortest.Egress(t, &client{}, connector.Endpoint{URI: "smb://files.example.org/sales/a.csv", Auth: "ann:secret"})
}

func TestLogin(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USER", "ann")
	t.Setenv("PASSWD", "")
	if err := os.Unsetenv("PASSWD"); err != nil {
		t.Fatal(err)
	}
	check := func(auth string, want login) {
		t.Helper()
		if got, err := parseLogin(auth); err != nil || got != want {
			t.Errorf("parseLogin(%q) = %+v, %v; want %+v", auth, got, err, want)
		}
	}
	if _, err := parseLogin(""); err == nil {
		t.Error("parseLogin succeeded although no credentials are configured")
	}
	check("ann:a:b\n", login{"", "ann", "a:b"})
	check(`SHOP\ann:`, login{"SHOP", "ann", ""})
	check("ann@shop.example.org:x", login{"", "ann@shop.example.org", "x"})
	t.Setenv("PASSWD", "p")
	check("", login{"", "ann", "p"})
	if err := os.WriteFile(filepath.Join(home, ".smbcredentials"), []byte("username = bob\npassword= x=y \ndomain=SHOP\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	check("", login{"SHOP", "bob", " x=y "})
	t.Setenv(connector.EgressEnv, "3")
	if _, err := parseLogin(""); err == nil {
		t.Error("a slice used its node's credentials")
	}
}
