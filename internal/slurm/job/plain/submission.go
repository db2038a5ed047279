package plain

// Submission has the same JSON encoding as the API's SubmitJobRequest, which documents the fields.
type Submission struct {
	RequestID string  `json:"request_id,omitempty"`
	Spec      *Spec   `json:"spec,omitempty"`
	Script    *Script `json:"script,omitempty"`
	Hold      bool    `json:"hold,omitempty"`
	DryRun    bool    `json:"dry_run,omitempty"`
}

// Unlimited is the time limit, in seconds, that requests as much time as the partition and QOS allow. It is the highest
// limit that the API accepts. A limit of 0 would select the partition's default.
const Unlimited = 3650 * 24 * 3600

// Spec has the same JSON encoding as the API's JobSpec, which documents the fields.
type Spec struct {
	Name                    string           `json:"name,omitempty"`
	Herd                    string           `json:"herd,omitempty"`
	Partition               string           `json:"partition,omitempty"`
	Tasks                   int32            `json:"tasks,omitempty"`
	CpusPerTask             int32            `json:"cpus_per_task,omitempty"`
	Memory                  int64            `json:"memory,omitempty"`
	MemoryPerCpu            int64            `json:"memory_per_cpu,omitempty"`
	Exclusive               bool             `json:"exclusive,omitempty"`
	TimeLimitSeconds        int64            `json:"time_limit_seconds,omitempty"`
	Labels                  []string         `json:"labels,omitempty"`
	WorkDir                 string           `json:"work_dir,omitempty"`
	Output                  string           `json:"output,omitempty"`
	Error                   string           `json:"error,omitempty"`
	Input                   string           `json:"input,omitempty"`
	Append                  bool             `json:"append,omitempty"`
	Array                   string           `json:"array,omitempty"`
	Throttle                int32            `json:"throttle,omitempty"`
	Dependencies            []*Dependency    `json:"dependencies,omitempty"`
	AnyDependency           bool             `json:"any_dependency,omitempty"`
	KillOnInvalidDependency bool             `json:"kill_on_invalid_dependency,omitempty"`
	Begin                   int64            `json:"begin,omitempty"`
	Deadline                int64            `json:"deadline,omitempty"`
	NoRequeue               bool             `json:"no_requeue,omitempty"`
	Requeue                 bool             `json:"requeue,omitempty"`
	Signal                  *Signal          `json:"signal,omitempty"`
	Comment                 string           `json:"comment,omitempty"`
	Command                 string           `json:"command,omitempty"`
	Nodes                   int32            `json:"nodes,omitempty"`
	TasksPerNode            int32            `json:"tasks_per_node,omitempty"`
	NodeNames               []string         `json:"node_names,omitempty"`
	ExcludedNodes           []string         `json:"excluded_nodes,omitempty"`
	PerNode                 map[string]int64 `json:"per_node,omitempty"`
	PerTask                 map[string]int64 `json:"per_task,omitempty"`
	PerJob                  map[string]int64 `json:"per_job,omitempty"`
	Qos                     string           `json:"qos,omitempty"`
	Reservation             string           `json:"reservation,omitempty"`
	Nice                    int32            `json:"nice,omitempty"`
	MaxNodes                int32            `json:"max_nodes,omitempty"`
	Singleton               bool             `json:"singleton,omitempty"`
	Container               string           `json:"container,omitempty"`
	Scratch                 int64            `json:"scratch,omitempty"`
	MemoryPerGpu            int64            `json:"memory_per_gpu,omitempty"`
	CpusPerGpu              int32            `json:"cpus_per_gpu,omitempty"`
	MinCpus                 int32            `json:"min_cpus,omitempty"`
	MailOn                  []string         `json:"mail_on,omitempty"`
	MailTo                  string           `json:"mail_to,omitempty"`
	Overcommit              bool             `json:"overcommit,omitempty"`
	Switches                int32            `json:"switches,omitempty"`
	SwitchWaitSeconds       int64            `json:"switch_wait_seconds,omitempty"`
}

// Script has the same JSON encoding as the API's JobScript, which documents the fields.
type Script struct {
	Text  []byte   `json:"text,omitempty"`
	Args  [][]byte `json:"args,omitempty"`
	Env   [][]byte `json:"env,omitempty"`
	Umask uint32   `json:"umask,omitempty"`
}

// Dependency has the same JSON encoding as the API's JobDependency, which documents the fields.
type Dependency struct {
	Kind  string `json:"kind,omitempty"`
	Job   uint64 `json:"job,omitempty"`
	Index *int32 `json:"index,omitempty"`
	Run   string `json:"run,omitempty"`
}

// Signal has the same JSON encoding as the API's JobSignal, which documents the fields.
type Signal struct {
	Number        int32 `json:"number,omitempty"`
	BeforeSeconds int64 `json:"before_seconds,omitempty"`
	Batch         bool  `json:"batch,omitempty"`
}

// LoginVariable, if set to 1 in a script's environment, makes the job add the variables of a login shell.
const LoginVariable = "SLURM_GET_USER_ENV"
