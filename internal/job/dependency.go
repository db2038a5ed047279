package job

import (
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
)

// DependencyText returns a dependency as sbatch reads it, such as afterok:12 or afterok:12_3.
func DependencyText(d *v1.JobDependency) string {
	if d.Index != nil {
		return fmt.Sprintf("%s:%d_%d", d.Kind, d.Job, *d.Index)
	}
	return fmt.Sprintf("%s:%d", d.Kind, d.Job)
}
