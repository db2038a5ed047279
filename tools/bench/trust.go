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

// uefiPair is the control node n1 and the worker n2. Both boot signed images from their own disks.
type uefiPair struct {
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
		pairs := []*uefiPair{newUEFIPair(ctx, b, o, true), newUEFIPair(ctx, b, o, false)}
		var figures [4][2][]float64
		for range b.repeats(5, 1) {
			for i, p := range pairs {
				pid1, ready := p.timeBoot()
				b.logf("   trusted %t: PID 1 %.1f s, ready %.1f s", p.trusted, pid1, ready)
				for k, value := range []float64{pid1, ready - pid1, ready, p.timeWrites(pick(b, 200, 5))} {
					figures[k][i] = append(figures[k][i], value)
				}
			}
		}
		for k, r := range []Result{
			{Name: "trust/pid1", Unit: "s", Note: "power-on of a worker to PID 1"},
			{Name: "trust/after-pid1", Unit: "s", Note: "from there to Ready"},
			{Name: "trust/ready", Unit: "s", Note: "power-on of a worker to Ready"},
			{Name: "trust/write", Unit: "ms", Note: "a write to Barn through the API of one control node"},
		} {
			r.Value, r.Note = median(figures[k][0]), r.Note+"; "+pairs[0].Accel.Why
			b.add(r.against("without", median(figures[k][1]), lower))
		}
		return nil
	})
}

func newUEFIPair(ctx context.Context, b *bench, o servers.Owner, trusted bool) *uefiPair {
	p := &uefiPair{o: o, ctx: ctx, dir: o.TempDir(), trusted: trusted, marks: map[string]qemu.Mark{}}
	folder := filepath.Join(b.root, "build", "image")
	var err error
	p.Cluster, err = harness.New(ctx, harness.Config{Dir: p.dir, Bin: filepath.Join(b.root, "bin", "runink"), Image: folder, Nodes: 1, Spare: 1})
	p.must(err)
	o.Cleanup(func() { p.must(p.Close()) })
	var pins struct{ CA, Operator string }
	p.must(p.CLI.JSON(ctx, &pins, "cluster", "init", harness.ClusterName, "--timescale", fmt.Sprint(p.Accel.TimeScale), "--reach", "n1="+p.API("n1")))
	p.run("image keys keys")
	all := fmt.Sprintf("mitigations=off runink.cluster=%s runink.ca=%s runink.timescale=%g", harness.ClusterName, pins.CA, p.Accel.TimeScale)
	worker := fmt.Sprintf("%s runink.role=worker runink.join=%s:7460", all, p.Addr("n1"))
	p.install("n1", folder, all+" runink.role=control runink.operator="+pins.Operator)
	if trusted {
		p.install("n2", folder, worker+" runink.attest=tpm")
	}
	p.must(p.Bootstrap(ctx, p.see("n1", `status server: waiting: .*fingerprint=(sha256:\w+)`)[1]))
	if trusted {
		p.run("node allow n2/runink.efi")
		p.run("node admit --node n2 " + p.see("n2", `runink node admit (tpm:\w+)`)[1])
		p.see("n1", `status disk: ready: encrypted`)
		p.see("n2", `status disk: ready: encrypted`)
	} else {
		p.install("n2", folder, worker, strings.Fields(p.run("token create -q --node n2 --role worker"))...)
	}
	p.see("n2", `status agent: ready`)
	p.shutDown()
	return p
}

func (p *uefiPair) must(err error) {
	if err != nil {
		p.o.Fatal(err)
	}
}

func (p *uefiPair) run(line string, more ...string) string {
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
func (p *uefiPair) install(name, folder, signed string, unsigned ...string) {
	base, tpm := filepath.Join(p.dir, name), ""
	if p.trusted {
		signed, tpm = signed+" runink.enroll=only", base+".tpm"
		tpmtest.New(p.o, tpm)
	}
	p.run(fmt.Sprintf("image sign --keys keys --out %s runink.node=%[1]s %s --image", name, signed), folder)
	p.must(image.BuildDisk(p.ctx, image.MediaOptions{Image: base, Out: base + ".disk", Words: unsigned}))
	p.must(p.Machine(name).Configure(func(m *qemu.MachineConfig) {
		m.Kernel, m.Initrd, m.Disks, m.Media = "", "", nil, []qemu.Media{{Bus: qemu.Virtio, Path: base + ".disk"}}
		m.Firmware, m.Vars, m.TPM = qemu.SecureBoot, base+".vars", tpm
	}))
	p.powerOn(name)
}

func (p *uefiPair) powerOn(name string) {
	var err error
	p.marks[name], err = p.Machine(name).PowerOn(p.ctx)
	p.must(err)
}

func (p *uefiPair) see(name, line string) []string {
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Minute)
	defer cancel()
	_, match, err := p.Machine(name).Console.Wait(ctx, p.marks[name], regexp.MustCompile(line))
	if err != nil {
		p.o.Fatalf("%s: %v\n%s", name, err, p.Machine(name).Console.Tail(20))
	}
	return match
}

func (p *uefiPair) shutDown() {
	p.must(errors.Join(p.Machine("n2").PowerButton(p.ctx), p.Machine("n2").Wait(p.ctx)))
}

func (p *uefiPair) timeBoot() (pid1, ready float64) {
	began := time.Now()
	p.powerOn("n2")
	p.see("n2", `^runink: `)
	pid1 = time.Since(began).Seconds()
	p.see("n2", `status agent: ready`)
	ready = time.Since(began).Seconds()
	p.shutDown()
	return pid1, ready
}

// timeWrites returns the median of some writes, in milliseconds.
func (p *uefiPair) timeWrites(count int) float64 {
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
