package bmc

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// redfish controls one Redfish ComputerSystem (DMTF DSP0266). It adapts to the capabilities that the BMC advertises,
// because vendors implement different subsets.
type redfish struct {
	redfishClient
	mode   string         // the boot mode that the address specifies, or ""
	system computerSystem // from the most recent read
}

const addPathHint = "add the path of this node's system to the address"

type link struct {
	Path string `json:"@odata.id"`
}

type computerSystem struct {
	SystemType string
	PowerState string
	Boot       struct {
		bootOverride
		Targets     []string `json:"BootSourceOverrideTarget@Redfish.AllowableValues"`
		BootOptions link
	}
	SecureBoot link
	Settings   struct{ SettingsObject link } `json:"@Redfish.Settings"`
	Actions    struct {
		Reset struct {
			Target string   `json:"target"`
			Types  []string `json:"ResetType@Redfish.AllowableValues"`
			Info   string   `json:"@Redfish.ActionInfo"`
		} `json:"#ComputerSystem.Reset"`
	}
}

// openRedfish connects to a BMC. If u has no path, it discovers the system and stores the system's path in u.
func openRedfish(ctx context.Context, u *url.URL, password, fingerprint string) (protocol, error) {
	mode, known := map[string]string{"": "", "firmware=uefi": "UEFI", "firmware=bios": "Legacy"}[u.RawQuery]
	if !known {
		return nil, errs.E(errs.Invalid, "", "the Redfish address has an unsupported parameter").WithField("url").
			WithHint("remove ?%s; the only supported parameter is firmware=bios or uefi", u.RawQuery)
	}
	r := &redfish{redfishClient: newRedfishClient(u, password, fingerprint), mode: mode}
	if strings.Trim(u.Path, "/") != "" {
		return r, nil
	}
	path, err := r.findHost(ctx)
	if err != nil {
		r.close()
		return nil, err
	}
	u.Path = path
	return r, nil
}

// findHost returns the path of the only system that can be the node. A BMC may also list systems that boot no operating
// system of the site, such as a GPU baseboard or a DPU. It never guesses among several hosts, as in a chassis of blades.
func (r *redfish) findHost(ctx context.Context) (string, error) {
	var systems struct{ Members []link }
	if _, err := r.get(ctx, "/redfish/v1/Systems", &systems); err != nil {
		return "", err
	}
	if len(systems.Members) == 1 {
		return systems.Members[0].Path, nil
	}
	var hosts []string
	for _, member := range systems.Members {
		var system computerSystem
		if _, err := r.get(ctx, member.Path, &system); err != nil {
			return "", errs.E(errs.KindOf(err), "", "read one of the BMC's systems: %w", err).WithHint(addPathHint)
		}
		if !system.isAccessory(member.Path) {
			hosts = append(hosts, member.Path)
		}
	}
	if len(hosts) != 1 {
		return "", errs.E(errs.Invalid, "", "the BMC has %d systems: %.500s", len(systems.Members), fmt.Sprintf("%q", systems.Members)).WithField("url").WithHint(addPathHint)
	}
	return hosts[0], nil
}

// isAccessory reports whether the system at a path is certainly not a host. A missing boot order alone does not show
// that, because a blade that is off may have none.
func (s computerSystem) isAccessory(path string) bool {
	boots := len(s.Boot.Targets) > 0 || s.Boot.BootOptions.Path != "" || s.Boot.Target != ""
	isGPUBoard := strings.Contains(strings.ToLower(path), "/hgx_")
	return isGPUBoard || s.SystemType == "DPU" || !boots && s.Actions.Reset.Target == ""
}

func (r *redfish) state(ctx context.Context) (State, error) {
	var system computerSystem
	if _, err := r.get(ctx, r.url.Path, &system); err != nil {
		return Unknown, err
	}
	r.system = system
	if system.Actions.Reset.Target == "" {
		return Unknown, errs.E(errs.Invalid, "", "%q is not a system with power control", r.url.Path).WithHint("omit the path from the address")
	}
	return cmp.Or(map[string]State{"On": IsOn, "Off": IsOff, "PoweringOn": poweringOn, "PoweringOff": poweringOff}[system.PowerState], Unknown), nil
}

// resetTypes returns the reset types that the BMC advertises, either in the system resource or in the action's
// ActionInfo resource. The list may be empty.
func (r *redfish) resetTypes(ctx context.Context) ([]string, error) {
	reset := r.system.Actions.Reset
	if len(reset.Types) > 0 || reset.Info == "" {
		return reset.Types, nil
	}
	var info struct {
		Parameters []struct {
			Name            string
			AllowableValues []string
		}
	}
	if _, err := r.get(ctx, reset.Info, &info); err != nil && statusOf(err) != http.StatusNotFound {
		return nil, err
	}
	for _, p := range info.Parameters {
		if p.Name == "ResetType" {
			return p.AllowableValues, nil
		}
	}
	return nil, nil
}

// choose returns the first value in wanted that the BMC advertises. Otherwise it returns fallback, because some BMCs
// advertise incomplete lists.
func choose(advertised []string, fallback string, wanted ...string) string {
	for _, w := range wanted {
		if slices.Contains(advertised, w) {
			return w
		}
	}
	return fallback
}

func (r *redfish) sendAction(ctx context.Context, a Action) error {
	types, err := r.resetTypes(ctx)
	if err != nil {
		return err
	}
	kind := map[Action]string{
		On:       choose(types, "On", "On", "ForceOn", "PushPowerButton"),
		Off:      "ForceOff",
		Cycle:    choose(types, "ForceRestart", "PowerCycle"),
		Shutdown: choose(types, "GracefulShutdown", "GracefulShutdown", "PushPowerButton"),
	}[a]
	if a == Cycle && len(types) > 0 && !slices.Contains(types, kind) {
		return errNoCycle
	}
	_, _, err = r.call(ctx, http.MethodPost, r.system.Actions.Reset.Target, "", map[string]string{"ResetType": kind})
	switch status := statusOf(err); {
	case a == Cycle && status == http.StatusBadRequest:
		return errNoCycle
	case status == http.StatusConflict:
		return errs.E(errs.Conflict, "", "%v", err).WithHint("an earlier command may still be in progress; check with `runink node power status`")
	}
	return err
}
