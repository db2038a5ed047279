package servers

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/tools/testenv"
)

// Redfish configures a fake Redfish server, because Debian does not package a real server. The zero value follows
// the standard. Each quirk has been reported for a real BMC.
type Redfish struct {
	// On and Execute replace the default file-based machine with the caller's implementation. Execute receives
	// commands in the format of BMC.Commands.
	On      func() bool
	Execute func(command string) error

	BootInSettings bool     // only the resource referenced by @Redfish.Settings accepts Boot
	IgnoresBoot    bool     // the system reports success for a Boot change but does not apply it
	AlwaysPXE      bool     // a continuous boot override is set
	ResetsMode     bool     // an omitted boot mode is reset to Legacy
	FixedMode      bool     // requests that set a boot mode are rejected
	Mode           string   // initial boot mode; default UEFI
	BootTargets    []string // default: Pxe, UefiHttp, Hdd and Cd
	WeakETag       bool     // the ETag is weak, and only its strong form matches
	ETagInBody     bool     // the ETag is sent in the body instead of a header
	StaleETag      bool     // only "*" matches
	FinalSlash     bool     // paths without a trailing slash are redirected
	RedirectTo     string   // every request is redirected to this URL
	ResetTypes     []string // default: On, ForceOff, GracefulShutdown and PowerCycle
	ActionInfo     bool     // the reset types are listed in a separate resource
	HidesTypes     bool     // the reset types are not advertised
	Busy           int      // number of initial write requests that get status 503
	OnlyRSA        bool     // TLS supports only RSA key exchange
	OldTLS         bool     // only TLS 1.1 is supported
	NoFirmware     bool     // neither the boot order nor Secure Boot is offered
	NamesInOrder   bool     // each entry of the boot order ends with a colon and a name
	NoDatabases    bool     // Secure Boot has no key databases
	IgnoresKeys    bool     // a new certificate is accepted but not stored
	HidesPEM       bool     // only the name and serial number of a certificate are shown
	// SlowPolls is how many times the system must be read after an "On" command before the machine starts. Until
	// then, it reports the power state SlowState (default Off) and rejects further commands.
	SlowPolls int
	SlowState string
}

const (
	redfishSystem   = "/redfish/v1/Systems/7"
	redfishSettings = redfishSystem + "/Settings"
	redfishReset    = redfishSystem + "/Actions/ComputerSystem.Reset"
	redfishInfo     = redfishSystem + "/ResetActionInfo"
)

type redfishServer struct {
	Redfish
	bmc *BMC

	mu       sync.Mutex
	boot     map[string]map[string]any // by resource
	starting int                       // polls until the machine starts
	firmware redfishFirmware
}

// httpStatus is the status code of a rejected request.
type httpStatus int

func (s httpStatus) Error() string { return http.StatusText(int(s)) }

// StartRedfish starts a fake server without quirks.
func StartRedfish(t Owner) *BMC { return Redfish{}.Start(t) }

// Start starts the fake server.
func (r Redfish) Start(t Owner) *BMC {
	if r.Execute == nil {
		needs(t, testenv.Shell) // for the chassis script
	}
	if r.BootTargets == nil {
		r.BootTargets = []string{"Pxe", "UefiHttp", "Hdd", "Cd"}
	}
	if r.ResetTypes == nil {
		r.ResetTypes = []string{"On", "ForceOff", "GracefulShutdown", "PowerCycle"}
	}
	s := &redfishServer{Redfish: r, bmc: newBMC(t), boot: map[string]map[string]any{redfishSettings: {}, redfishSystem: {
		"BootSourceOverrideEnabled": "Disabled", "BootSourceOverrideTarget": "None", "BootSourceOverrideMode": cmp.Or(r.Mode, "UEFI"),
		"BootSourceOverrideTarget@Redfish.AllowableValues": r.BootTargets,
	}}}
	if r.AlwaysPXE {
		maps.Copy(s.boot[redfishSystem], object{"BootSourceOverrideEnabled": "Continuous", "BootSourceOverrideTarget": "Pxe"})
	}
	s.initFirmware()
	server := httptest.NewUnstartedServer(s)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // Tests provoke failed handshakes.
	if r.OnlyRSA {
		server.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_256_GCM_SHA384}}
	} else if r.OldTLS {
		server.TLS = &tls.Config{MinVersion: tls.VersionTLS11, MaxVersion: tls.VersionTLS11}
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	s.bmc.URL = "redfish://runink@" + server.Listener.Addr().String()
	s.bmc.Fingerprint = fmt.Sprintf("sha256:%x", sha256.Sum256(server.Certificate().Raw))
	return s.bmc
}

// ServeHTTP implements http.Handler.
func (s *redfishServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, slash := strings.CutSuffix(r.URL.Path, "/")
	if _, err := os.Stat(filepath.Join(s.bmc.dir, "hangs")); err == nil {
		<-r.Context().Done()
		// Returning would send an empty response, which a client that is still closing its connection can receive.
		panic(http.ErrAbortHandler)
	}
	if s.RedirectTo != "" || s.FinalSlash && !slash {
		http.Redirect(w, r, cmp.Or(s.RedirectTo, path+"/"), http.StatusPermanentRedirect)
		return
	}
	body, err := s.serve(r, path)
	if err != nil {
		status, _ := errors.AsType[httpStatus](err)
		http.Error(w, err.Error(), cmp.Or(int(status), http.StatusBadRequest))
		return
	}
	if body == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	etag := `"1"`
	if s.WeakETag {
		etag = "W/" + etag
	}
	if s.ETagInBody {
		body["@odata.etag"] = etag
	} else {
		w.Header().Set("ETag", etag)
	}
	if err := json.NewEncoder(w).Encode(body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

type object = map[string]any

func (s *redfishServer) serve(r *http.Request, path string) (object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if user, password, _ := r.BasicAuth(); strings.Contains(path, "Systems") && (user != "runink" || password != s.bmc.Password) {
		return nil, httpStatus(http.StatusUnauthorized)
	}
	var body struct {
		ResetType string
		Boot      map[string]any
		firmwareRequest
	}
	if r.Method != http.MethodGet {
		if s.Busy--; s.Busy >= 0 {
			return nil, httpStatus(http.StatusServiceUnavailable)
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return nil, err
		}
	}
	switch r.Method + " " + path {
	case "GET /redfish":
		return object{"v1": "/redfish/v1/"}, nil
	case "GET /redfish/v1":
		return object{"Systems": object{"@odata.id": "/redfish/v1/Systems"}}, nil
	case "GET /redfish/v1/Systems":
		return object{"Members@odata.count": 1, "Members": []object{{"@odata.id": redfishSystem}}}, nil
	case "GET " + redfishSystem:
		return s.system()
	case "GET " + redfishSettings:
		return object{"Boot": maps.Clone(s.boot[path])}, nil
	case "GET " + redfishInfo:
		return object{"Parameters": []object{{"Name": "ResetType", "AllowableValues": s.ResetTypes}}}, nil
	case "PATCH " + redfishSystem, "PATCH " + redfishSettings:
		return nil, s.setBoot(path, r.Header.Get("If-Match"), body.Boot)
	case "POST " + redfishReset:
		return nil, s.reset(body.ResetType)
	}
	return s.serveFirmware(r.Method, path, body.firmwareRequest)
}

func (s *redfishServer) power() (string, error) {
	power, err := os.ReadFile(filepath.Join(s.bmc.dir, "power"))
	if s.On != nil && s.On() || strings.TrimSpace(string(power)) == "1" {
		return "On", err
	}
	return "Off", err
}

func (s *redfishServer) system() (object, error) {
	state, err := s.power()
	if s.starting > 0 {
		state, s.starting = cmp.Or(s.SlowState, "Off"), s.starting-1
		if s.starting == 0 {
			err = errors.Join(err, s.execute("power 1"))
		}
	}
	reset := object{"target": redfishReset}
	if s.ActionInfo {
		reset["@Redfish.ActionInfo"] = redfishInfo
	} else if !s.HidesTypes {
		reset["ResetType@Redfish.AllowableValues"] = s.ResetTypes
	}
	system := object{
		"@odata.id": redfishSystem, "Id": "7", "PowerState": state, "Boot": maps.Clone(s.boot[redfishSystem]),
		"Actions": object{"#ComputerSystem.Reset": reset},
	}
	if !s.NoFirmware {
		system["SecureBoot"] = linkTo(redfishSecureBoot)
	}
	if s.BootInSettings {
		system["@Redfish.Settings"] = object{"SettingsObject": object{"@odata.id": redfishSettings}}
	}
	return system, err
}

func (s *redfishServer) setBoot(path, ifMatch string, boot object) error {
	target, _ := boot["BootSourceOverrideTarget"].(string)
	_, hasMode := boot["BootSourceOverrideMode"]
	switch {
	case ifMatch == "":
		return httpStatus(http.StatusPreconditionRequired)
	case s.StaleETag && ifMatch != "*", !s.StaleETag && ifMatch != `"1"`:
		return httpStatus(http.StatusPreconditionFailed)
	case s.IgnoresBoot && path == redfishSystem:
		return nil
	case s.BootInSettings != (path == redfishSettings), s.FixedMode && hasMode:
		return errors.New("the property is read-only")
	case boot["BootOrder"] != nil:
		return s.setBootOrder(path, boot["BootOrder"])
	case boot["BootSourceOverrideEnabled"] == "Disabled":
		maps.Copy(s.boot[redfishSystem], boot)
		return s.execute("boot none")
	case boot["BootSourceOverrideEnabled"] != "Once" || !slices.Contains(s.BootTargets, target):
		return errors.New("the value is not in the list")
	case s.ResetsMode && !hasMode:
		boot["BootSourceOverrideMode"] = "Legacy"
	}
	maps.Copy(s.boot[path], boot)
	command := map[string]string{"Pxe": "boot pxe", "UefiHttp": "boot http", "Hdd": "boot default", "Cd": "boot cdrom"}[target]
	if s.boot[path]["BootSourceOverrideMode"] == "Legacy" {
		command += "-legacy"
	}
	return s.execute(command)
}

func (s *redfishServer) reset(kind string) error {
	state, err := s.power()
	switch {
	case err != nil:
		return err
	case !slices.Contains(s.ResetTypes, kind):
		return errors.New("the value is not in the list")
	case s.starting > 0:
		return httpStatus(http.StatusConflict)
	case kind == "On" && s.SlowPolls > 0:
		s.starting = s.SlowPolls
		return nil
	case kind == "PushPowerButton":
		kind = map[string]string{"On": "GracefulShutdown", "Off": "On"}[state]
	}
	return s.execute(map[string][]string{
		"On": {"power 1"}, "ForceOn": {"power 1"}, "ForceOff": {"power 0"}, "GracefulShutdown": {"shutdown 1"},
		"PowerCycle": {"power 0", "power 1"}, "ForceRestart": {"reset 1"},
	}[kind]...)
}

func (s *redfishServer) execute(commands ...string) (err error) {
	for _, o := range commands {
		if s.Execute != nil {
			err = errors.Join(err, s.Execute(o))
			continue
		}
		err = errors.Join(err, exec.Command("sh", append([]string{filepath.Join(s.bmc.dir, "chassis"), "set"}, strings.Fields(o)...)...).Run())
	}
	return err
}
