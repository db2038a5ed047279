package bmc

import (
	"cmp"
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// orderResource is the boot order of a system or of its pending settings.
type orderResource struct{ Boot struct{ BootOrder []string } }

type bootOptionResource struct {
	BootOptionReference, DisplayName, Alias, UefiDevicePath string
	BootOptionEnabled                                       *bool
}

// kind classifies an option. Few BMCs set Alias, and some have only vendor-specific device paths or only a name.
func (o bootOptionResource) kind() string {
	if o.BootOptionEnabled != nil && !*o.BootOptionEnabled {
		return "disabled"
	}
	text := strings.ToLower(strings.Join([]string{o.Alias, o.UefiDevicePath, o.DisplayName, splitWords(o.DisplayName)}, " "))
	text = regexp.MustCompile(`\b[0-9a-f]{2}([-:][0-9a-f]{2}){5,}`).ReplaceAllString(text, "") // A drive's EUI may have the byte CD.
	// The first match wins: the path for HTTP boot also has a MAC address.
	for _, k := range []struct{ kind, pattern string }{
		{"http", `^uefihttp|\buri\(|\bhttp`},
		{"network", `\bpxe|\bmac\(`},
		{"cd", `\b(cd|cdrom\d*|dvd|dvdrom|optical)\b`},
		{"other", `\busb`},
		{"disk", `\b(hd|nvme|sata|scsi)\(|\b(hdd|ssd)\d*\b|\bhard ?(disk|drive)`},
		{"network", `\b(nic|network|ethernet|lan)\d*\b`}, // A card in BIOS mode, or a group of options, has only a name.
	} {
		if regexp.MustCompile(k.pattern).MatchString(text) {
			return k.kind
		}
	}
	return "other"
}

// splitWords adds spaces to a name such as HardDisk or UEFI_Network.
func splitWords(name string) string {
	name = regexp.MustCompile(`([A-Za-z])([A-Z][a-z]{2})`).ReplaceAllString(name, "$1 $2")
	name = regexp.MustCompile(`([a-z]{2})([A-Z]{2})`).ReplaceAllString(name, "$1 $2")
	return strings.ReplaceAll(name, "_", " ")
}

// nextOrder returns the boot order of the next boot. A pending order overrides the current one.
func (r *redfish) nextOrder(ctx context.Context) ([]string, error) {
	for _, path := range slices.Backward(r.bootPaths()) {
		var got orderResource
		if _, err := r.get(ctx, path, &got); err != nil && statusOf(err) != http.StatusNotFound {
			return nil, err
		}
		if len(got.Boot.BootOrder) > 0 {
			return got.Boot.BootOrder, nil
		}
	}
	return nil, nil
}

func (r *redfish) bootOptions(ctx context.Context) (options []BootOption, err error) {
	order, err := r.nextOrder(ctx)
	var resources []bootOptionResource
	if path := r.system.Boot.BootOptions.Path; err == nil && path != "" {
		resources, err = members[bootOptionResource](ctx, r.redfishClient, path)
	}
	byID := map[string]bootOptionResource{}
	for _, o := range resources {
		byID[o.BootOptionReference] = o
	}
	for _, id := range order {
		o, ok := byID[id]
		if !ok {
			o = byID[reference(id)]
		}
		name := o.DisplayName
		if o.Alias+o.UefiDevicePath+name == "" { // Some BMCs describe no options, and use names as IDs.
			o.DisplayName = id
		}
		options = append(options, BootOption{ID: id, Name: name, Kind: o.kind()})
	}
	return options, err
}

// reference returns the option that an entry of the boot order refers to. Some BMCs append the option's name.
func reference(entry string) string {
	id, _, _ := strings.Cut(entry, ": ")
	return id
}

// reorder moves the options that match first to the front. It keeps all others, because BMCs reject a partial list
// or disable the omitted options.
func reorder(options []BootOption, first []string) (order []string, err error) {
	add := func(id string) {
		order = slicesx.AppendNew(order, id)
	}
	for _, name := range first {
		found := false
		for _, o := range options {
			if o.Kind != "disabled" && (o.Kind == name || o.ID == name || reference(o.ID) == name) {
				found = true
				add(o.ID)
			}
		}
		if !found {
			return nil, errs.E(errs.Invalid, "", "no enabled boot option has the kind or ID %q; nothing was changed", name).
				WithHint("list the options with `runink node firmware get`; an empty disk may have none")
		}
	}
	for _, o := range options {
		add(o.ID)
	}
	return order, nil
}

func (r *redfish) planBootOrder(ctx context.Context, first []string) ([]setting, error) {
	if len(first) == 0 {
		return nil, nil
	}
	options, err := r.bootOptions(ctx)
	if err != nil {
		return nil, err
	} else if len(options) == 0 {
		return nil, notOffered("the boot order")
	}
	var want orderResource
	if want.Boot.BootOrder, err = reorder(options, first); err != nil {
		return nil, err
	}
	isSet := func(ctx context.Context) (bool, error) {
		got, err := r.nextOrder(ctx)
		return slices.Equal(got, want.Boot.BootOrder), err
	}
	set := func(ctx context.Context) error {
		paths := r.bootPaths()
		slices.Reverse(paths)
		return writeToFirst(paths, func(path string) error {
			_, etag, err := r.readOverride(ctx, path)
			if err != nil {
				return err
			}
			return r.patch(ctx, path, etag, want)
		})
	}
	return []setting{
		{name: "the boot order", isSet: isSet, set: set},
		{name: "the end of the continuous boot override", isSet: r.followsOrder, set: r.disableOverride},
	}, nil
}

// followsOrder reports whether the system has no continuous override, which would hide the boot order at every boot.
func (r *redfish) followsOrder(ctx context.Context) (bool, error) {
	o, _, err := r.readOverride(ctx, r.url.Path)
	return o.Enabled != "Continuous" || o.Target == "None", err
}

func (r *redfish) disableOverride(ctx context.Context) error {
	return writeToFirst(r.bootPaths(), func(path string) error {
		return r.setOverride(ctx, path, bootOverride{Enabled: "Disabled", Mode: r.system.Boot.Mode})
	})
}

// writeToFirst calls write for each path until the BMC does not reject the request as invalid.
func writeToFirst(paths []string, write func(path string) error) (firstErr error) {
	for _, path := range paths {
		err := write(path)
		if err == nil || errs.KindOf(err) != errs.Invalid {
			return err
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}
