package servers

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// BMC is the management controller of a machine that consists of files. The machine is off at first.
type BMC struct {
	URL, Password string
	Fingerprint   string // of a Redfish server
	dir           string
	process       *process
	on            func() bool // of a machine in the place of the files
	obey          func(order string) error
}

// chassis is the machine, as ipmi_sim calls it: "get power", or "set power 1".
const chassis = `#!/bin/sh
cd "$(dirname "$0")"
if [ "$1" = get ]; then echo "$2:$(cat "$2")"; exit; fi
printf '%s %s, ' "$2" "$3" >>orders
[ "$2" != shutdown ] || set -- set power 0
[ -e stuck ] || echo "$3" >"$2"
`

func newBMC(t Owner) *BMC {
	b := &BMC{Password: "testsecret", dir: t.TempDir()}
	b.write(t, "chassis", chassis)
	b.write(t, "power", "0")
	b.write(t, "orders", "")
	return b
}

func (b *BMC) write(t Owner, name, text string) string {
	file := filepath.Join(b.dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Orders returns what the machine was told so far, such as "boot pxe, power 1".
func (b *BMC) Orders(t Owner) string {
	text, err := os.ReadFile(filepath.Join(b.dir, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSuffix(string(text), ", ")
}

// SwitchOn switches the machine on without an order.
func (b *BMC) SwitchOn(t Owner) { b.write(t, "power", "1") }

// Break has each order fail.
func (b *BMC) Break(t Owner) { b.write(t, "chassis", "exit 1") }

// Stick has the machine ignore the orders that the BMC takes.
func (b *BMC) Stick(t Owner) { b.write(t, "stuck", "") }

// Hang has the BMC answer nothing any more.
func (b *BMC) Hang(t Owner) {
	if b.write(t, "hangs", ""); b.process != nil {
		b.process.signal(t, syscall.SIGSTOP)
	}
}

// StartIPMI starts ipmi_sim of OpenIPMI.
func StartIPMI(t Owner) *BMC {
	t.Helper()
	b, address := newBMC(t), freeAddress(t)
	b.URL = "ipmi://runink@" + address
	config := b.write(t, "lan.conf", fmt.Sprintf(`name "test"
set_working_mc 0x20
startlan 1
addr 127.0.0.1 %s
priv_limit admin
allowed_auths_operator md5
guid 000102030405060708090a0b0c0d0e0f
endlan
chassis_control "sh %s/chassis"
user 2 true "runink" %q operator 10 md5
`, port(address), b.dir, b.Password))
	commands := b.write(t, "commands", "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 0 0x80 0 0\nmc_enable 0x20\n")
	b.process = start(t, "udp:"+address, exec.Command("ipmi_sim", "-n", "-c", config, "-f", commands, "-s", b.dir), syscall.SIGKILL)
	return b
}

// StartRedfish starts a stand-in, because Debian has no server of Redfish.
func StartRedfish(t Owner) *BMC { return StartRedfishOf(t, nil, nil) }

// StartRedfishOf starts the stand-in for a machine of the caller's, which gets orders as Orders has them.
func StartRedfishOf(t Owner, on func() bool, obey func(order string) error) *BMC {
	b := newBMC(t)
	b.on, b.obey = on, obey
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimSuffix(r.URL.Path, "/")
		if _, err := os.Stat(filepath.Join(b.dir, "hangs")); err == nil {
			<-r.Context().Done()
		} else if user, password, _ := r.BasicAuth(); strings.Contains(path, "Systems") && (user != "runink" || password != b.Password) {
			w.WriteHeader(http.StatusUnauthorized)
		} else if answer, err := b.redfish(r, path); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if answer == "" {
			w.WriteHeader(http.StatusNoContent)
		} else {
			w.Header().Set("ETag", `"1"`)
			fmt.Fprint(w, answer)
		}
	}))
	t.Cleanup(server.Close)
	b.URL, b.Fingerprint = "redfish://runink@"+server.Listener.Addr().String(), fmt.Sprintf("sha256:%x", sha256.Sum256(server.Certificate().Raw))
	return b
}

func (b *BMC) redfish(r *http.Request, path string) (string, error) {
	const system, reset = "/redfish/v1/Systems/7", "/redfish/v1/Systems/7/Actions/ComputerSystem.Reset"
	var body struct {
		ResetType string
		Boot      struct{ BootSourceOverrideEnabled, BootSourceOverrideTarget string }
	}
	var orders []string
	switch malformed := json.NewDecoder(r.Body).Decode(&body) != nil; r.Method + " " + path {
	case "GET /redfish":
		return `{"v1":"/redfish/v1/"}`, nil
	case "GET /redfish/v1":
		return `{"Systems":{"@odata.id":"/redfish/v1/Systems"}}`, nil
	case "GET /redfish/v1/Systems":
		return `{"Members@odata.count":1,"Members":[{"@odata.id":"` + system + `"}]}`, nil
	case "GET " + system:
		power, err := os.ReadFile(filepath.Join(b.dir, "power"))
		if b.on != nil && b.on() {
			power = []byte("1")
		}
		return fmt.Sprintf(`{"@odata.id":%q,"Id":"7","PowerState":%q,
			"Boot":{"BootSourceOverrideEnabled":"Disabled","BootSourceOverrideTarget":"None","BootSourceOverrideTarget@Redfish.AllowableValues":["Pxe","Hdd","Cd"]},
			"Actions":{"#ComputerSystem.Reset":{"target":%q,"ResetType@Redfish.AllowableValues":["On","ForceOff","GracefulShutdown","PowerCycle"]}}}`,
			system, map[string]string{"0": "Off", "1": "On"}[strings.TrimSpace(string(power))], reset), err
	case "PATCH " + system:
		if !malformed && r.Header.Get("If-Match") == `"1"` && body.Boot.BootSourceOverrideEnabled == "Once" {
			orders = map[string][]string{"Pxe": {"boot pxe"}, "Hdd": {"boot default"}, "Cd": {"boot cdrom"}}[body.Boot.BootSourceOverrideTarget]
		}
	case "POST " + reset:
		orders = map[string][]string{"On": {"power 1"}, "ForceOff": {"power 0"}, "GracefulShutdown": {"shutdown 1"}, "PowerCycle": {"power 0", "power 1"}}[body.ResetType]
	}
	if orders == nil {
		return "", errors.New("unknown request")
	}
	var err error
	for _, o := range orders {
		if b.obey != nil {
			err = errors.Join(err, b.obey(o))
			continue
		}
		err = errors.Join(err, exec.Command("sh", append([]string{filepath.Join(b.dir, "chassis"), "set"}, strings.Fields(o)...)...).Run())
	}
	return "", err
}
