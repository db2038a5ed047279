package bmc

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const (
	systemsPath = "/redfish/v1/Systems/"
	resetAction = `"Actions": {"#ComputerSystem.Reset": {"target": "/reset"}}`
	hostSystem  = `{"PowerState": "On", "Boot": {"BootSourceOverrideTarget": "None", "BootOrder": ["HardDisk", "Network", "Boot0007"]}, ` + resetAction + `}`
)

// openSystems connects to a BMC that has the given systems, as pairs of an ID and a resource.
func openSystems(t *testing.T, systems ...[2]string) (*Session, error) {
	resources := map[string]string{}
	var members []string
	for _, s := range systems {
		resources[systemsPath+s[0]] = s[1]
		members = append(members, fmt.Sprintf(`{"@odata.id": %q}`, systemsPath+s[0]))
	}
	resources["/redfish/v1/Systems"] = `{"Members": [` + strings.Join(members, ",") + `]}`
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if resources[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, resources[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	address := Address{"redfish://admin@" + server.Listener.Addr().String(), fmt.Sprintf("sha256:%x", sha256.Sum256(server.Certificate().Raw))}
	s, err := Open(t.Context(), address, "password")
	if err == nil {
		t.Cleanup(s.Close)
	}
	return s, err
}

func TestHostIsFoundAmongOtherSystems(t *testing.T) {
	host := [2]string{"System_0", hostSystem}
	for _, other := range [][2]string{
		{"HGX_Baseboard_0", `{"SystemType": "Physical", "PowerState": "On"}`},
		{"HGX_Baseboard_0", hostSystem},
		{"Accelerators", `{"SystemType": "Physical"}`},
		{"Bluefield", `{"SystemType": "DPU", "Boot": {"BootSourceOverrideTarget": "None"}, ` + resetAction + `}`},
	} {
		for _, systems := range [][][2]string{{host, other}, {other, host}} {
			s, err := openSystems(t, systems...)
			if err != nil || !strings.HasSuffix(s.Address.URL, systemsPath+"System_0") {
				t.Errorf("%v: got %v, %v", systems, s, err)
			}
		}
	}
}

func TestSeveralHostsNeedAPath(t *testing.T) {
	for _, second := range []string{hostSystem, `{"PowerState": "Off", ` + resetAction + `}`} {
		_, err := openSystems(t, [2]string{"Blade1", hostSystem}, [2]string{"Blade2", second})
		checkError(t, err, "the BMC has 2 systems")
	}
	_, err := openSystems(t, [2]string{"Blade1", hostSystem}, [2]string{"Unreadable", ""})
	checkError(t, err, "read one of the BMC's systems")
}

func TestBootOptionsWithoutResourcesAreClassifiedByID(t *testing.T) {
	s, err := openSystems(t, [2]string{"1", hostSystem})
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.Firmware(t.Context())
	if got, want := fmt.Sprint(f.BootOrder), "[{HardDisk  disk} {Network  network} {Boot0007  other}]"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
