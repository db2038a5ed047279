package servers

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// slurmDefaults is the start of slurm.conf. Its arguments are the directory, the cluster's name, the controller's
// host name and address, and the ports of slurmctld and slurmdbd.
const slurmDefaults = `ClusterName=%[2]s
SlurmctldHost=%[3]s(%[4]s)
SlurmctldPort=%[5]s
SlurmUser=root
AuthInfo=socket=%[1]s/munge.socket
StateSaveLocation=%[1]s/state
SlurmdSpoolDir=%[1]s/spool-%%n
SlurmctldPidFile=%[1]s/slurmctld.pid
SlurmdPidFile=%[1]s/slurmd-%%n.pid
SlurmctldLogFile=%[1]s/log/slurmctld
SlurmdLogFile=%[1]s/log/slurmd-%%n
ProctrackType=proctrack/linuxproc
TaskPlugin=task/affinity
MpiDefault=pmi2
SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
DefMemPerCPU=64
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1
SlurmdParameters=config_overrides
AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=%[4]s
AccountingStoragePort=%[6]s
AccountingStoragePass=%[1]s/munge.socket
AccountingStorageEnforce=associations,qos
AccountingStorageTRES=gres/gpu
AccountingStoreFlags=job_comment
EnforcePartLimits=ALL
DebugFlags=NO_CONF_HASH
GresTypes=gpu
MailProg=/bin/true`

// slurmdbdConfig is slurmdbd.conf. Its arguments are the directory, the host name, the port, and MariaDB's port, user
// and password.
const slurmdbdConfig = `AuthInfo=socket=%[1]s/munge.socket
DbdHost=%[2]s
DbdPort=%[3]s
SlurmUser=root
PidFile=%[1]s/slurmdbd.pid
LogFile=%[1]s/log/slurmdbd
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StoragePort=%[4]s
StorageUser=%[5]s
StoragePass=%[6]s
`

// write creates the files that slurm.sh needs.
func (c SlurmConfig) write(t Owner, dir string, database *MySQL) error {
	passwd, passwdErr := os.ReadFile("/etc/passwd")
	group, groupErr := os.ReadFile("/etc/group")
	err := errors.Join(passwdErr, groupErr, os.Chmod(dir, 0o755))
	for _, name := range []string{"etc", "log", "state"} {
		err = errors.Join(err, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	write := func(name string, mode os.FileMode, text string) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
	}
	for _, u := range c.Users {
		passwd = fmt.Appendf(passwd, "%s:x:%d:%d::/nonexistent:/bin/bash\n", u.Name, u.UID, u.GID)
		group = fmt.Appendf(group, "%s:x:%d:\n", u.Name, u.GID)
	}
	write("passwd", 0o644, string(passwd))
	write("group", 0o644, string(group))
	write("hosts", 0o644, c.hosts())
	write("accounts.sh", 0o644, c.accounts())
	write("munge.key", 0o400, rand.Text()+rand.Text())

	accountingPort := port(freeAddress(t))
	conf := c.slurmConf(t, dir, accountingPort)
	write("etc/slurm.conf", 0o644, conf)
	write("etc/unbound.conf", 0o644, strings.Replace(conf, "task/affinity", "task/none", 1))
	write("etc/slurmdbd.conf", 0o600, fmt.Sprintf(slurmdbdConfig, dir, c.Host, accountingPort, port(database.Address), database.User, database.Password))
	write("etc/gres.conf", 0o644, c.gresConf())
	if c.Release == Slurm2411 {
		write("etc/cgroup.conf", 0o644, "CgroupPlugin=disabled\n")
	}
	return err
}

func (c SlurmConfig) slurmConf(t Owner, dir, accountingPort string) string {
	defaults := strings.Split(fmt.Sprintf(slurmDefaults, dir, c.Cluster, c.Host, c.Address, port(freeAddress(t)), accountingPort), "\n")
	lines := slices.DeleteFunc(defaults, func(line string) bool {
		key, _, _ := strings.Cut(line, "=")
		return slices.ContainsFunc(c.Settings, func(setting string) bool { return strings.HasPrefix(setting, key+"=") })
	})
	for _, n := range c.Nodes {
		line := fmt.Sprintf("NodeName=%s NodeHostname=%[1]s NodeAddr=%s Port=%s Sockets=1 CoresPerSocket=%d RealMemory=%d TmpDisk=%d",
			n.Name, c.Address, port(freeAddress(t)), n.CPUs, n.Memory, n.Disk)
		if len(n.GPUs) > 0 {
			line += fmt.Sprintf(" Gres=gpu:%s:%d", n.GPUType, len(n.GPUs))
		}
		if n.Features != "" {
			line += " Features=" + n.Features
		}
		lines = append(lines, line)
	}
	return strings.Join(append(lines, c.Settings...), "\n") + "\n"
}

// configuration returns the file that the node's slurmd reads.
func (n SlurmNode) configuration() string {
	if n.BindTasks {
		return "slurm.conf"
	}
	return "unbound.conf"
}

func (c SlurmConfig) gresConf() (text string) {
	for _, n := range c.Nodes {
		if len(n.GPUs) > 0 {
			text += fmt.Sprintf("NodeName=%s Name=gpu Type=%s File=%s\n", n.Name, n.GPUType, strings.Join(n.GPUs, ","))
		}
	}
	return text
}

func (c SlurmConfig) hosts() string {
	text := "127.0.0.1 localhost\n"
	for i, n := range c.Nodes {
		text += fmt.Sprintf("127.0.%d.%d %s\n", (i+2)/256, (i+2)%256, n.Name)
	}
	return text + "127.0.0.1 " + c.Host + "\n"
}

// accounts returns the commands that fill the accounting database.
func (c SlurmConfig) accounts() string {
	text := "sacctmgr -i add cluster " + c.Cluster + "\n"
	for _, name := range c.QOS {
		text += "sacctmgr -i add qos " + name + "\n"
	}
	added := map[string]bool{}
	for _, u := range c.Users {
		for _, name := range u.Accounts {
			if !added[name] {
				added[name] = true
				text += "sacctmgr -i add account " + name + "\n"
			}
		}
		text += fmt.Sprintf("sacctmgr -i add user %s account=%s defaultaccount=%s qos=%s defaultqos=normal\n",
			u.Name, strings.Join(u.Accounts, ","), u.Accounts[0], strings.Join(append([]string{"normal"}, c.QOS...), ","))
	}
	return text
}
