package bmc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// redfish is a ComputerSystem of DMTF's DSP0266.
type redfish struct {
	transport *http.Transport // It follows no redirect, which could lead the password elsewhere.
	url       *url.URL
	password  string

	etag   string // of system
	system computerSystem
}

type computerSystem struct {
	PowerState string
	Actions    struct {
		Reset struct {
			Target string   `json:"target"`
			Types  []string `json:"ResetType@Redfish.AllowableValues"`
		} `json:"#ComputerSystem.Reset"`
	}
}

// openRedfish writes the path of the system into u.
func openRedfish(ctx context.Context, u *url.URL, password, fingerprint string) (protocol, error) {
	if u.RawQuery != "" {
		return nil, errs.E(errs.Invalid, "", "the address of a Redfish server has no parameters").WithField("url").WithHint("remove ?%s", u.RawQuery)
	}
	// BMCs sign their certificates themselves, so the pin replaces the check of the chain.
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(cs tls.ConnectionState) error {
		has := fmt.Sprintf("%x", sha256.Sum256(cs.PeerCertificates[0].Raw))
		if strings.EqualFold(has, strings.ReplaceAll(strings.TrimPrefix(fingerprint, "sha256:"), ":", "")) {
			return nil
		}
		return errs.E(errs.Invalid, "", "the BMC's certificate is not pinned").WithField("fingerprint").
			WithHint("if the BMC's own page shows the same, repeat `runink node bmc put` with --fingerprint sha256:%s", has)
	}}
	r := &redfish{transport: &http.Transport{TLSClientConfig: config}, url: u, password: password}
	if strings.Trim(u.Path, "/") != "" {
		return r, nil
	}
	var systems struct {
		Members []struct {
			Path string `json:"@odata.id"`
		}
	}
	err := r.call(ctx, http.MethodGet, "/redfish/v1/Systems", nil, &systems)
	if err == nil && len(systems.Members) != 1 {
		err = errs.E(errs.Invalid, "", "the BMC has %d systems: %.500s", len(systems.Members), fmt.Sprintf("%q", systems.Members)).WithField("url").
			WithHint("add the path of this node's system to the address")
	}
	if err != nil {
		r.close()
		return nil, err
	}
	u.Path = systems.Members[0].Path
	return r, nil
}

func (r *redfish) close() { r.transport.CloseIdleConnections() }

func (r *redfish) call(ctx context.Context, method, path string, body []byte, answer any) error {
	req, err := http.NewRequestWithContext(ctx, method, (&url.URL{Scheme: "https", Host: r.url.Host, Path: path}).String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.SetBasicAuth(r.url.User.Username(), r.password)
	if req.Header.Set("Accept", "application/json"); body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if method == http.MethodPatch && r.etag != "" {
		req.Header.Set("If-Match", r.etag)
	}
	resp, err := r.transport.RoundTrip(req)
	if errors.Is(err, errs.Invalid) {
		return err
	} else if err != nil {
		return unanswered(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	switch r.etag = resp.Header.Get("ETag"); {
	case err != nil:
		return unanswered(err)
	case resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden:
		return errs.E(errs.Denied, "", "the BMC refuses user %s", r.url.User.Username()).WithHint("check the password, and that the user has the role Operator")
	case resp.StatusCode >= 300 || answer != nil && json.Unmarshal(text, answer) != nil:
		return errs.E(errs.Invalid, "", "the BMC answers %s %q with status %d: %.400q", method, path, resp.StatusCode, text).WithHint("check the address, and read the BMC's log")
	}
	return nil
}

func (r *redfish) state(ctx context.Context) (State, error) {
	r.system = computerSystem{}
	if err := r.call(ctx, http.MethodGet, r.url.Path, nil, &r.system); err != nil {
		return Unknown, err
	}
	if r.system.Actions.Reset.Target == "" {
		return Unknown, errs.E(errs.Invalid, "", "%q is no system that can be switched", r.url.Path).WithHint("leave the path out of the address")
	}
	return cmp.Or(map[string]State{"On": IsOn, "Off": IsOff, "PoweringOn": Changing, "PoweringOff": Changing}[r.system.PowerState], Unknown), nil
}

func (r *redfish) order(ctx context.Context, a Action) error {
	reset, kind := r.system.Actions.Reset, map[Action]string{On: "On", Off: "ForceOff", Cycle: "ForceRestart", Shutdown: "GracefulShutdown"}[a]
	if a == Cycle && slices.Contains(reset.Types, "PowerCycle") {
		kind = "PowerCycle"
	}
	return r.call(ctx, http.MethodPost, reset.Target, fmt.Appendf(nil, `{"ResetType":%q}`, kind), nil)
}

func (r *redfish) bootOnce(ctx context.Context, device string) error {
	target := map[string]string{"network": "Pxe", "disk": "Hdd", "cd": "Cd"}[device]
	return r.call(ctx, http.MethodPatch, r.url.Path, fmt.Appendf(nil, `{"Boot":{"BootSourceOverrideEnabled":"Once","BootSourceOverrideTarget":%q}}`, target), nil)
}
