package bootdisk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/release"
	"github.com/runink/runink/internal/secureboot"
	"github.com/runink/runink/internal/secureboot/signtest"
	"github.com/runink/runink/internal/uki"
)

func n7() nodecfg.Config { return nodecfg.Config{Cluster: "c", Node: "n7", Role: nodecfg.RoleWorker} }

// upgrade takes a machine through all steps, and reports whether it came as far as the trial.
func upgrade(t *testing.T, m *model, img *uki.Image) (tried bool, err error) {
	d := m.disk(t)
	if err := d.stage(Upgrade{ID: "r1"}, img, n7()); err != nil {
		return false, err
	}
	if err := m.step(func() {}); err != nil { // the shutdown
		return false, err
	}
	if u, err := Read(d.record); err != nil || u.Image != img.ID || !bytes.Equal(m.boot(t), img.Program) {
		t.Fatalf("the new image is not tried: %+v, %v", u, err)
	}
	return true, m.disk(t).keep()
}

func TestPowerCutAtEveryStep(t *testing.T) {
	site := signtest.NewSite(t)
	var images [3]*uki.Image
	for i := range images {
		_, images[i] = site.Sign(t, secureboot.SignOptions{Image: signtest.Image(t, i*100)})
	}
	fresh := installed(t, nodedisk.SignedBoot(images[0]))
	failed := fresh.restarted(t, nil)
	signtest.Must(t, failed.disk(t).stage(Upgrade{ID: "r0"}, images[2], n7()))
	failed.boot(t)
	core := make([]byte, 2*nodedisk.Sector)
	core[0x1fc] = 1
	grub := installed(t, nodedisk.Boot{Sector: core[:nodedisk.Sector], Core: core, Program: []byte("GRUB")})

	for name, start := range map[string]*model{"installed": fresh, "after a failed upgrade": failed, "with GRUB": grub} {
		old := start.boot(t)
		for steps, done := 0, false; !done; steps++ {
			m := start.restarted(t, nil)
			m.steps = steps
			tried, err := upgrade(t, m, images[1])
			if done = err == nil; !done && !errors.Is(err, errCut) {
				t.Fatal(err)
			}
			// Of the cache, no sector survives, the even ones, the odd ones, or all.
			for mask := range 4 {
				if mask > 0 && len(m.cached) == 0 {
					break
				}
				t.Run(fmt.Sprintf("%s/step %d/cache %d", name, steps, mask), func(t *testing.T) {
					m := m.restarted(t, func(n int64) bool { return mask>>(n%2)&1 == 1 })
					for _, mayBeNew := range []bool{true, tried} { // an image that was never ready gets one boot
						if got := m.boot(t); !(mayBeNew && bytes.Equal(got, images[1].Program) || !done && bytes.Equal(got, old)) {
							t.Fatalf("the machine starts the wrong program, of %d bytes", len(got))
						}
					}
					checkNextUpgrade(t, m, images[2])
				})
			}
		}
	}
}

// checkNextUpgrade insists that a cut has left nothing behind: no lost room, and no variable.
func checkNextUpgrade(t *testing.T, m *model, img *uki.Image) {
	_, err := upgrade(t, m, img)
	signtest.Must(t, err)
	words, err := m.disk(t).esp.Words()
	if err != nil || !slices.Equal(words, []string{"runink.node=n7"}) || len(m.vars) > 0 || !bytes.Equal(m.boot(t), img.Program) {
		t.Errorf("after the next upgrade: words %q, %v; variables %q", words, err, m.vars)
	}
	m.tool(t, "fsck.fat", "-n", "esp")
}

func TestImageOfAnotherNodeChangesNothing(t *testing.T) {
	site, image := signtest.NewSite(t), signtest.Image(t, 1)
	_, img := site.Sign(t, secureboot.SignOptions{Image: image})
	m := installed(t, nodedisk.SignedBoot(img))
	for says, words := range map[string][]string{
		"for cluster d":    append(signtest.Words()[1:], "runink.cluster=d"),
		"for role control": append(signtest.Words()[2:], "runink.cluster=c", "runink.role=control", "runink.operator="+site.Pin),
		"runink.node":      signtest.Words("runink.node=n8"),
	} {
		_, img := site.Sign(t, secureboot.SignOptions{Image: image, Words: words})
		if err := m.disk(t).stage(Upgrade{ID: "r1"}, img, n7()); err == nil || !strings.Contains(err.Error(), says) || m.steps != plenty {
			t.Errorf("want %q: %v, after %d steps", says, err, plenty-m.steps)
		}
	}
}

func TestReceive(t *testing.T) {
	site, older, newer := signtest.NewSite(t), signtest.Image(t, 4), signtest.Image(t, 6)
	running := nodecfg.ImageInfo{Version: signtest.Version(5), Time: time.Unix(5, 0)}
	sign := func(by signtest.Site, image, replaces string) string {
		dir, _ := by.Sign(t, secureboot.SignOptions{Image: image, Replaces: replaces})
		return dir
	}
	changed := sign(site, newer, "")
	signtest.Damage(t, filepath.Join(changed, uki.File))
	for _, tc := range []struct{ name, pin, dir, gives, refusal string }{
		{"newer", site.Pin, sign(site, newer, ""), newer, ""},
		{"order to go back", site.Pin, sign(site, older, running.Version), older, ""},
		{"no signer, unsigned", "", older, older, ""},
		{"no signer, signed", "", sign(site, older, ""), older, ""},
		{"older", site.Pin, sign(site, older, ""), "", "is older"},
		{"order for another version", site.Pin, sign(site, older, signtest.Version(6)), "", "is older"},
		{"unsigned", site.Pin, newer, "", "not signed"},
		{"another site", site.Pin, sign(signtest.NewSite(t), newer, ""), "", "runink.signer is"},
		{"one changed byte", site.Pin, changed, "", "was changed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			names, files := release.ImageNames(), []string{}
			if uki.In(tc.dir) {
				names = release.SignedNames()
			}
			for _, n := range names {
				files = append(files, filepath.Join(tc.dir, n))
			}
			var archive bytes.Buffer
			signtest.Must(t, release.Pack(&archive, names, files))
			img, got, err := receive(&archive, t.TempDir(), tc.pin, running)
			if tc.refusal != "" {
				if !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), tc.refusal) || errs.HintOf(err) == "" {
					t.Errorf("want %q: %v", tc.refusal, err)
				}
				return
			}
			if err == nil && img != nil {
				got, err = img.Parts()
			}
			want, werr := nodedisk.ReadImageParts(os.DirFS(tc.gives))
			if err != nil || werr != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("the parts differ: %v, %v", err, werr)
			}
		})
	}
}
