package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/tpmtest"
)

// uefiCluster is the control node n1 and its workers, each on its own disk. n2 boots a signed image, and n3 boots by GRUB.
type uefiCluster struct {
	*harness.Cluster
	o       servers.Owner
	ctx     context.Context
	dir     string
	trusted bool // with Secure Boot, a TPM and encryption
	marks   map[string]qemu.Mark
}

// trust measures what Secure Boot, attestation and encryption cost, against the same firmware without keys and TPM.
func trust(ctx context.Context, b *bench) error {
	return servers.Run(os.Stderr, func(o servers.Owner) error {
		with, without := newUEFICluster(ctx, b, o, true), newUEFICluster(ctx, b, o, false)
		var ours, theirs [4][]float64
		for range b.repeats(3, 1) {
			whole, own := with.timeBoot("n2")
			grub, _ := without.timeBoot("n3")
			unchecked, plain := without.timeBoot("n2")
			b.logf("   ready after %.1f s; by GRUB %.1f s; unchecked %.1f s", whole, grub, unchecked)
			writes := pick(b, 200, 5)
			for k, pair := range [][2]float64{{whole, grub}, {whole, unchecked}, {own, plain}, {with.timeWrites(writes), without.timeWrites(writes)}} {
				ours[k], theirs[k] = append(ours[k], pair[0]), append(theirs[k], pair[1])
			}
		}
		for k, r := range []Result{
			{Name: "trust/ready/unsigned", Unit: "s", Note: "power-on of a worker to Ready, against an unsigned disk with GRUB"},
			{Name: "trust/ready/unchecked", Unit: "s", Note: "the same, against a signed image that nothing checks"},
			{Name: "trust/after-pid1", Unit: "s", Note: "from the start of PID 1 to Ready"},
			{Name: "trust/write", Unit: "ms", Note: "a write to Barn through the API of one control node"},
		} {
			r.Value, r.Note = median(ours[k]), r.Note+"; "+with.Accel.Why
			b.add(r.against("without", median(theirs[k]), lower))
		}
		return nil
	})
}

func newUEFICluster(ctx context.Context, b *bench, o servers.Owner, trusted bool) *uefiCluster {
	p := &uefiCluster{o: o, ctx: ctx, dir: o.TempDir(), trusted: trusted, marks: map[string]qemu.Mark{}}
	folder, metal := filepath.Join(b.root, "build", "image"), filepath.Join(b.root, "build", "metal")
	var err error
	p.Cluster, err = harness.New(ctx, harness.Config{Dir: p.dir, Bin: filepath.Join(b.root, "bin", "runink"), Image: folder, Nodes: 1, Spare: 2})
	p.must(err)
	o.Cleanup(func() { p.must(p.Close()) })
	var pins struct{ CA, Operator string }
	p.must(p.CLI.JSON(ctx, &pins, "cluster", "init", harness.ClusterName, "--timescale", fmt.Sprint(p.Accel.TimeScale), "--reach", "n1="+p.API("n1")))
	p.run("image keys keys")
	all := fmt.Sprintf("runink.cluster=%s runink.ca=%s runink.timescale=%g", harness.ClusterName, pins.CA, p.Accel.TimeScale)
	worker := fmt.Sprintf("%s runink.role=worker runink.join=%s:7460", all, p.Addr("n1"))
	p.install("n1", folder, all+" runink.role=control runink.operator="+pins.Operator)
	if trusted {
		p.install("n2", metal, worker+" runink.attest=tpm")
	}
	p.must(p.Bootstrap(ctx, p.see("n1", `status server: waiting: .*fingerprint=(sha256:\w+)`)[1]))
	if trusted {
		p.run("node allow n2/runink.efi")
		p.run("node admit --node n2 " + p.see("n2", `runink node admit (tpm:\w+)`)[1])
		p.see("n1", `status disk: ready: encrypted`)
		p.see("n2", `status disk: ready: encrypted`)
	} else {
		p.install("n2", metal, worker, strings.Fields(p.run("token create -q --node n2 --role worker"))...)
		p.install("n3", metal, "", strings.Fields(p.run("token create -q --node n3 --role worker"))...)
		p.untilReady("n3")
	}
	p.untilReady("n2")
	return p
}

func (p *uefiCluster) must(err error) {
	if err != nil {
		p.o.Fatal(err)
	}
}

func (p *uefiCluster) run(line string, more ...string) string {
	cmd := p.CLI.Cmd(p.ctx, append(strings.Fields(line), more...)...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = p.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		p.o.Fatalf("%s: %v: %s", line, err, &stderr)
	}
	return string(out)
}

// install writes the disk of a machine, and switches it on.
func (p *uefiCluster) install(name, folder, signed string, unsigned ...string) {
	base, tpm := filepath.Join(p.dir, name), ""
	if p.trusted {
		signed, tpm = signed+" runink.enroll=only", base+".tpm"
		tpmtest.New(p.o, tpm)
	}
	if signed != "" {
		p.run(fmt.Sprintf("image sign --keys keys --out %s runink.node=%[1]s %s --image", name, signed), folder)
		folder = base
	}
	p.must(image.BuildDisk(p.ctx, image.MediaOptions{Image: folder, Out: base + ".disk", Words: unsigned}))
	p.must(p.Machine(name).Configure(func(m *qemu.MachineConfig) {
		m.Kernel, m.Initrd, m.Disks, m.Media = "", "", nil, []qemu.Media{{Bus: qemu.Virtio, Path: base + ".disk"}}
		m.Firmware, m.Vars, m.TPM = qemu.SecureBoot, base+".vars", tpm
	}))
	p.powerOn(name)
}

func (p *uefiCluster) powerOn(name string) {
	var err error
	p.marks[name], err = p.Machine(name).PowerOn(p.ctx)
	p.must(err)
}

func (p *uefiCluster) see(name, line string) []string {
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Minute)
	defer cancel()
	_, match, err := p.Machine(name).Console.Wait(ctx, p.marks[name], regexp.MustCompile(line))
	if err != nil {
		p.o.Fatalf("%s: %v\n%s", name, err, p.Machine(name).Console.Tail(20))
	}
	return match
}

// untilReady returns when a machine was ready, and shuts it down.
func (p *uefiCluster) untilReady(name string) time.Time {
	p.see(name, `status agent: ready`)
	ready := time.Now()
	p.must(errors.Join(p.Machine(name).PowerButton(p.ctx), p.Machine(name).Wait(p.ctx)))
	return ready
}

// timeBoot returns the seconds to Ready from power-on, and from the start of PID 1.
func (p *uefiCluster) timeBoot(name string) (whole, own float64) {
	began := time.Now()
	p.powerOn(name)
	p.see(name, `^runink: phase`)
	pid1 := time.Now()
	ready := p.untilReady(name)
	return ready.Sub(began).Seconds(), ready.Sub(pid1).Seconds()
}

// timeWrites returns the median of some writes, in milliseconds.
func (p *uefiCluster) timeWrites(count int) float64 {
	c := &benchCluster{cli: p.CLI}
	p.must(c.connect())
	defer c.api.Close()
	var times []float64
	for i := range count {
		began := time.Now()
		_, err := v1.NewNodeServiceClient(c.api).Label(p.ctx, &v1.LabelNodeRequest{RequestId: apiclient.NewRequestID(), Name: "n2", Set: map[string]string{"round": fmt.Sprint(i)}})
		p.must(err)
		times = append(times, time.Since(began).Seconds()*1000)
	}
	return median(times)
}
