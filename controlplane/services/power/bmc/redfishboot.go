package bmc

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// bootOverride says what a system boots next.
type bootOverride struct {
	Enabled string `json:"BootSourceOverrideEnabled,omitempty"`
	Target  string `json:"BootSourceOverrideTarget,omitempty"`
	Mode    string `json:"BootSourceOverrideMode,omitempty"`
}

// bootResource is a system, or its pending settings.
type bootResource struct{ Boot bootOverride }

func (r *redfish) bootOnce(ctx context.Context, device string) error {
	// Some BMCs reset a mode that is left out. Others take a new mode as a lasting change of the firmware's setup, so the
	// present one is repeated.
	want := bootOverride{Enabled: "Once", Mode: cmp.Or(r.mode, r.system.Boot.Mode), Target: map[string]string{
		"network": choose(r.system.Boot.Targets, "Pxe", "Pxe", "UefiHttp"), "http": "UefiHttp", "disk": "Hdd", "cd": "Cd",
	}[device]}
	if want.Target == "UefiHttp" && want.Mode != "" {
		want.Mode = "UEFI"
	}
	paths := []string{r.url.Path}
	if settings := r.system.Settings.SettingsObject.Path; settings != "" {
		paths = append(paths, settings)
	}
	var first error
	for _, path := range paths {
		err := r.setOverride(ctx, path, want)
		if err == nil {
			err = r.awaitOverride(ctx, paths, want)
		}
		if err == nil || errs.KindOf(err) != errs.Invalid {
			return err
		}
		first = cmp.Or(first, err)
	}
	if announced := r.system.Boot.Targets; len(announced) > 0 && !slices.Contains(announced, want.Target) {
		return errs.E(errs.Invalid, "", "the BMC cannot boot from %s; it offers %.300q", want.Target, announced).WithField("boot").WithHint("choose another device")
	}
	return first
}

// readOverride takes pending settings that do not exist yet for empty ones.
func (r *redfish) readOverride(ctx context.Context, path string) (_ bootOverride, etag string, err error) {
	var now bootResource
	if etag, err = r.get(ctx, path, &now); statusOf(err) == http.StatusNotFound {
		err = nil
	}
	return now.Boot, etag, err
}

func (r *redfish) setOverride(ctx context.Context, path string, want bootOverride) error {
	_, etag, err := r.readOverride(ctx, path)
	if err != nil {
		return err
	}
	err = r.patch(ctx, path, etag, bootResource{want})
	if want.Mode != "" && statusOf(err) == http.StatusBadRequest { // On HPE's BMCs the mode is read-only.
		want.Mode = ""
		err = r.patch(ctx, path, etag, bootResource{want})
	}
	return err
}

// awaitOverride reads the override back, because a BMC may answer with success and ignore a part of the request.
func (r *redfish) awaitOverride(ctx context.Context, paths []string, want bootOverride) error {
	const looks = 4
	var has bootOverride
	for look := 1; ; look++ {
		for _, path := range slices.Backward(paths) { // The error shows the system.
			var err error
			if has, _, err = r.readOverride(ctx, path); err != nil {
				return err
			}
			if has.Enabled == want.Enabled && has.Target == want.Target && (has.Mode == want.Mode || has.Mode == "" || want.Mode == "") {
				return nil
			}
		}
		if look == looks || !pause(ctx) {
			return errs.E(errs.Invalid, "", "the BMC has accepted the boot override %v, but shows %v; the power was not switched", want, has).
				WithHint("choose the boot device on the BMC's own page, and leave out --boot")
		}
	}
}
