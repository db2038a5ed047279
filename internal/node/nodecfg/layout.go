package nodecfg

import "syscall"

// Files and directories on a running node. StateDir is on the state disk, or in memory if the node has none. RunDir
// is a tmpfs.
const (
	RunDir     = "/run/runink"
	ConfigFile = RunDir + "/config.json" // Config, written by PID 1
	NetFile    = RunDir + "/net.json"    // NetState, written by netd
	KeeperSock = RunDir + "/keeper.sock"
	StatusDir  = RunDir + "/status"      // Status of each component, for the console
	LogDir     = RunDir + "/log"         // <component>.log, limited in size, written by PID 1
	ResolvFile = RunDir + "/resolv.conf" // written by netd; /etc/resolv.conf points here
	ImageFile  = "/etc/os-release"

	// ClockFile and ClusterTimeFile hold the clock's state and the cluster's time (package nodeclock).
	ClockFile       = RunDir + "/clock.json"
	ClusterTimeFile = RunDir + "/cluster-time.json"

	// Files shared by PID 1 and the processes that it runs before the state disk is mounted.
	RecordFile = RunDir + "/record"      // the kernel arguments from the machine record
	LockedFile = RunDir + "/unlock.json" // a diskkey.LockedDisk
	UnlockFile = RunDir + "/unlock.key"  // the locked disk's key; exists until PID 1 has read it

	// MediumDir is where PID 1 mounts the boot medium, read-only. It stays mounted during an installation, or for as
	// long as the node provides network boot.
	MediumDir = RunDir + "/medium"

	// WatchdogLock and DeadlineFile are shared by the keeper and the watchdog (package fence).
	WatchdogLock = RunDir + "/watchdog.lock"
	DeadlineFile = RunDir + "/deadline"

	StateDir   = "/var/lib/runink"
	TimeFile   = StateDir + "/clock"       // a lower bound for the current time, in RFC 3339
	HostConfig = StateDir + "/config.json" // Config of an ordinary host, where there is no Runink PID 1 to write ConfigFile
	// HostJoinFile holds the host's HostJoin options.
	HostJoinFile = StateDir + "/join.json"
	// UpgradeFile records the progress of an upgrade of the host's binaries (package host).
	UpgradeFile = StateDir + "/upgrade.json"
	NodeDir     = StateDir + "/node" // key.pem, cert.pem (leaf first), ca.pem (roots), generation
	CertFile    = NodeDir + "/cert.pem"
	// GenerationFile holds 32 random hexadecimal digits, generated when the state disk is created. A node with a new
	// disk therefore counts as a different replica.
	GenerationFile = NodeDir + "/generation"
	BarnDir        = StateDir + "/barn"  // raft log and tables
	BlobDir        = StateDir + "/blobs" // content-addressed blobs of control nodes
	AgentDir       = StateDir + "/agent" // cache, staging, logs
	KEKFile        = StateDir + "/kek"   // key-encryption key, 0600, control nodes only
)

// NetEngine returns the path of the full built-in engine, which supports edges between nodes and all formats. It is
// installed next to engine, the smaller binary that supports neither.
func NetEngine(engine string) string { return engine + "-net" }

// Constants shared by PID 1 and the other processes on a node.
const (
	DefaultStateSerial = "runink-state" // serial number of the state disk, unless runink.state overrides it
	StatePartition     = "runink-state" // GPT name of the state partition in disk images
	CgroupRoot         = "/sys/fs/cgroup"
	CgroupHerds        = CgroupRoot + "/herds"     // managed by the keeper; its memory.max limits all slices together
	CgroupSystem       = CgroupRoot + "/system"    // has one child per component, with the component's name
	CgroupHooks        = CgroupSystem + "/hooks"   // prologs, epilogs and health check programs of job root file systems
	CgroupDaemons      = CgroupSystem + "/daemons" // daemons of extensions

	// NetbootID is the uid and gid of the netboot service's network-facing process. It cannot collide with a slice's
	// uid or gid, because slice IDs start far higher.
	NetbootID = 67

	// ExitDeadman is the keeper's exit code if a process is still alive when the fencing grace period (K) after
	// cgroup.kill has elapsed. PID 1 then reboots the machine immediately.
	ExitDeadman = 86

	// Signals that the node's own processes, running as root, send to PID 1 to request a clean reboot or power-off.
	SignalReboot   = syscall.SIGUSR1
	SignalPowerOff = syscall.SIGUSR2
)

// Reserve returns how many of a machine's total bytes are reserved for the node itself. Slices can use only the
// remainder.
func Reserve(total int64) int64 {
	return min(max(total/4, 96<<20), 1<<30)
}

// Ports that a node listens on.
const (
	PortAPI       = 7460
	PortRaft      = 7461
	PortWireGuard = 7462 // udp
	PortMetrics   = 7463
	PortEdge      = 7464
	PortNetboot   = 7465 // HTTP port of the netboot service
)

// NoWireGuardPrefix starts the message that an agent sends if its kernel has no WireGuard. Do not change it: the
// scheduler matches on it, and agents of earlier releases send the same text.
const NoWireGuardPrefix = "encrypted links to other nodes: "

// NoEDACPrefix starts the message that an agent sends if it cannot check for memory errors, because the machine
// provides no EDAC data.
const NoEDACPrefix = "check of memory errors: "

// DiskStatus is the name of the state disk's Status. The other constants are prefixes of the status messages that
// the agent forwards.
const (
	DiskStatus    = "disk"
	NotEnforced   = "not enforced: "
	NoEncryption  = "encryption of the state disk: " // follows NotEnforced
	DiskRecreated = "state disk: recreated because "
)

// CryptModules returns the kernel modules for dm-crypt, its XTS mode, and the AES instructions of the given
// architectures. PID 1 loads them only for an encrypted disk.
func CryptModules(archs ...string) []string {
	var names []string
	for _, arch := range archs {
		names = append(names, map[string]string{"amd64": "aesni_intel", "arm64": "aes_ce_blk"}[arch])
	}
	return append(names, "xts", "dm_crypt")
}
