package job

import (
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
)

// DependencyText formats a dependency in sbatch's syntax, such as afterok:12 or afterok:12_3.
func DependencyText(d *v1.JobDependency) string {
	if d.Run != "" {
		return d.Kind + ":" + d.Run
	}
	if d.Index != nil {
		return fmt.Sprintf("%s:%d_%d", d.Kind, d.Job, *d.Index)
	}
	return fmt.Sprintf("%s:%d", d.Kind, d.Job)
}

// DependenciesText formats up to ten dependencies. It joins them with "or" if anyOne is set, and with "and"
// otherwise.
func DependenciesText(all []*v1.JobDependency, anyOne bool) string {
	texts := slicesx.Map(all[:min(len(all), 10)], DependencyText)
	if more := len(all) - len(texts); more > 0 {
		texts = append(texts, fmt.Sprint(more, " more"))
	}
	if anyOne {
		return strings.Join(texts, " or ")
	}
	return strings.Join(texts, " and ")
}
