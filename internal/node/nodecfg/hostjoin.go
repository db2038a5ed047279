package nodecfg

// HostJoin holds the `runink join` options that only affect the systemd units of an ordinary host. No component
// reads them. They are saved so that running join again generates the same units.
type HostJoin struct {
	Advertise  []string `json:"advertise,omitempty"`   // addresses at which other machines reach this host; empty means its interface addresses
	Engine     string   `json:"engine,omitempty"`      // absolute path of the built-in engine; empty means the default locations
	Unenforced bool     `json:"unenforced,omitempty"`  // the host joined although its kernel has no WireGuard
	SubmitOnly bool     `json:"submit_only,omitempty"` // the host only serves the Slurm commands
}

// LoadHostJoin reads a file in the format of HostJoinFile. It returns NotFound if the file does not exist.
func LoadHostJoin(path string) (HostJoin, error) {
	var j HostJoin
	err := ReadJSON("read the saved join options", path, &j)
	return j, err
}

// SaveHostJoin replaces path with j, mode 0600.
func SaveHostJoin(path string, j HostJoin) error {
	return writeJSON("save the join options", path, j, 0o600)
}
