//go:build cluster

package netboot

import (
	"os"
	"testing"

	"github.com/runink/runink/image"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/tpmtest"
)

// admitByTPMLine matches when a machine with a TPM is waiting to be admitted. Its group is the TPM's ID.
const admitByTPMLine = `runink node admit (tpm:\w+)`

// A worker that joined with a token migrates to TPM attestation and an encrypted disk.
//
//test:covers internal/trust/tpm internal/trust/diskkey init controlplane/services/machines cmd/runink/nodecmd internal/node/devmapper
func TestWorkerMigratesToAttestation(t *testing.T) {
	const notEnforced = "encryption of the state disk: "
	r := newTrustedRack(t)
	r.startPlainControlNode()
	r.prepareWorkload()

	r.step("a worker without a TPM joins by token, and its disk is not encrypted")
	r.must(r.Join(r.ctx, "n4"))
	r.expect(`n4 +worker +ready,not-enforced`, "node list")
	r.expect(notEnforced+"this machine has no TPM", "node get n4")
	r.expect(`encryption +not enforced`, "doctor --node n4")
	r.runWorkload()
	plainKey := r.nodeKey("n4")
	r.checkDiskReadable("n4", true)

	r.step("with a TPM, the worker boots a signed image from the network")
	r.configureSecureBoot("n4", func(m *qemu.MachineConfig) { m.NetBoot = true })
	r.boot("n4")
	id := r.awaitLine("n4", admitByTPMLine)[1]
	r.expect(id+` +pending .*52:54:`, "node machines")
	r.expect("snponly.efi", "node allow %s", r.file("worker/snponly.efi"))
	r.expect("admitted", "node admit %s --node n4", id)
	digest := r.awaitLine("n4", `status attest: failed: .*not allowed: (sha256:\w+).*what to do`)[1]
	r.expect(`n4: .*not allowed: `+digest+`\n +what to do`, "node machines")
	r.expect(digest, "node allow %s", r.file("worker/runink.efi"))
	r.awaitReady("n4")
	state := r.expect(notEnforced+`the disk was formatted without encryption; runink.wipe=(\S+)`, "node get n4")[1]
	r.expect(plainKey, "node get n4")

	r.step("the worker encrypts its disk, joins without a token, and runs work")
	r.expect(state, "node admit %s --node n4 --wipe %s", id, state)
	r.shutDown("n4")
	r.configureSecureBoot("n4", func(m *qemu.MachineConfig) { m.HTTPBoot = true })
	r.boot("n4")
	r.awaitLine("n4", `status disk: ready: encrypted tpm=`+id)
	r.awaitReady("n4")
	r.expect(`n4 +worker +ready `, "node list")
	r.runWorkload()
	if r.nodeKey("n4") == plainKey {
		t.Errorf("the wiped state disk kept the old node key %s", plainKey)
	}
	r.checkDiskReadable("n4", false)
	r.expect(`^ALLOWED.*\n.*snponly.efi\n$`, "node forbid %s", digest)
}

// An attested worker returns to the cluster after its TPM is cleared, after its disk moves to another machine, and
// after it is removed.
//
//test:covers internal/trust/tpm internal/trust/diskkey init controlplane/services/machines cmd/runink/nodecmd internal/node/devmapper
func TestAttestedWorkerRecovers(t *testing.T) {
	r := newTrustedRack(t)
	r.startPlainControlNode()
	r.configureSecureBoot("n4", func(m *qemu.MachineConfig) { m.NetBoot, m.HTTPBoot = true, true })
	r.boot("n4")
	r.prepareWorkload()
	r.expect("", "node allow worker/runink.efi worker/snponly.efi")
	id := r.awaitLine("n4", admitByTPMLine)[1]
	r.expect("admitted", "node admit %s --node n4", id)
	r.awaitLine("n4", `the operator can recover the state disk`)
	r.awaitReady("n4")
	sealedKey := r.nodeKey("n4")
	r.shutDown("n4")

	r.step("the worker's TPM is cleared")
	chip := &tpmtest.Machine{Dir: r.file("n4.tpm")}
	chip.Boot(t)
	chip.Clear(t)
	chip.Off()
	r.boot("n4")
	r.awaitLine("n4", `recreated because the TPM was cleared`)
	r.awaitLine("n4", `the operator can recover the state disk`)
	r.awaitReady("n4")
	r.expect(`failing +state disk: .*the TPM was cleared`, "node get n4")
	renewedKey := r.nodeKey("n4")
	if renewedKey == sealedKey {
		t.Errorf("the recreated state disk kept the old node key %s", sealedKey)
	}

	r.step("the worker's disk moves to another machine")
	r.shutDown("n4")
	tpmtest.New(t, r.file("n4.tpm"))
	r.boot("n4")
	r.expect("", "node forget %s", id)
	r.expect("admitted", "node admit %s --node n4", r.awaitLine("n4", admitByTPMLine)[1])
	r.awaitLine("n4", `status unlock: waiting`)
	r.await("n4: the state disk is locked: it is sealed to the TPM of another machine", "node list")
	r.unlock("n4", "another machine")
	r.awaitReady("n4")
	r.expect(renewedKey, "node get n4")

	r.step("the worker is removed and admitted again")
	r.shutDown("n4")
	r.expect("", "node remove n4")
	r.boot("n4")
	r.expect("admitted", "node admit %s --node n4", r.awaitLine("n4", admitByTPMLine)[1])
	r.awaitLine("n4", `attesting with a new key`)
	r.awaitReady("n4")
	r.runWorkload()
}

// A control node's disk holds no readable data. It needs the operator only after the firmware's keys have changed.
//
//test:covers internal/trust/tpm internal/trust/diskkey init cmd/runink/nodecmd internal/node/devmapper
func TestEncryptedControlNode(t *testing.T) {
	r := newTrustedRack(t)
	pins, err := r.Init(r.ctx, r.Accel.TimeScale)
	r.must(err)
	r.sign("control", controlOnlyArgs(pins))
	r.must(image.BuildISO(r.ctx, image.MediaOptions{Image: r.file("control"), Out: r.file("n1.iso")}))
	r.configureSecureBoot("n1", func(m *qemu.MachineConfig) { m.Media = []qemu.Media{virtio(r.file("n1.iso"))} })
	r.boot("n1")
	r.awaitLine("n1", `status disk: ready: encrypted`)
	r.must(r.Bootstrap(r.ctx, r.awaitLine("n1", vm.FingerprintLine)[1]))
	r.prepareWorkload()
	r.must(r.Join(r.ctx, "n4"))
	r.runWorkload()
	r.shutDown("n4")

	r.step("the keys in the control node's firmware change")
	r.expect(canary, "node label n4 note=%s", canary)
	r.checkDiskReadable("n1", false)
	r.changeFirmwareKeys("n1")
	r.boot("n1")
	r.unlock("n1", "keys or settings have changed")
	r.awaitLine("n1", `status server: ready`)

	r.step("after a power cut, the control node unlocks its enlarged disk automatically")
	r.Machine("n1").PowerCut()
	r.must(os.Truncate(r.file("n1.img"), 2*stateBytes))
	r.boot("n1")
	r.awaitLine("n1", `the state file system has grown`)
	r.awaitLine("n1", `status server: ready`)
	r.expect(canary, "node get n4")
}
