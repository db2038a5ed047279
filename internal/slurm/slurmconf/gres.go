package slurmconf

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// readGres reads the gres.conf beside slurm.conf, if there is one.
func (im *importer) readGres(dir string) error {
	file := filepath.Join(dir, "gres.conf")
	if _, err := im.readFile(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	before := len(im.conf)
	err := im.readConf(dir, file)
	im.conf, im.gres = im.conf[:before:before], im.conf[before:]
	return err
}

// importGres applies a node's Gres=NAME[:TYPE][:no_consume][:COUNT],...
func (n *nodeImporter) importGres(s setting, names []string) {
	totals := map[string]int64{}
	for _, item := range split(s.value) {
		one, parts, count := setting{s.Place, s.key, item}, strings.Split(item, ":"), int64(1)
		if last, isCount := parseGresCount(parts[len(parts)-1]); isCount && len(parts) > 1 {
			parts, count = parts[:len(parts)-1], last
		}
		kind, label := strings.Join(parts[1:], ":"), "resource/"+parts[0]
		switch totals[label] += count; {
		case count == 0:
			n.reportIrrelevant(one, "the nodes have none")
		case slices.Contains(parts, "no_consume"):
			n.reportSkipped(one, "jobs cannot request it; use a feature")
		case parts[0] == "gpu":
			for _, name := range names {
				n.gpuTypes[name] = append(n.gpuTypes[name], setting{s.Place, "Type", kind})
			}
			n.reportImported(one, "the type of the GPUs; each node counts them itself")
		case parts[0] == "mps" || parts[0] == "shard":
			n.reportSkipped(one, "jobs cannot share a GPU, except as MIG instances")
		case !plan.IsNodeLabel(label) || slices.Contains([]string{"cpu", "memory", "disk", "licence"}, parts[0]) || totals[label] >= 1<<31:
			n.reportSkipped(one, "jobs cannot request it, because a node's label cannot hold this name or count")
		default:
			n.label(names, label, strconv.FormatInt(totals[label], 10))
			n.reportImported(one, "label %s", label)
			if kind != "" {
				n.reportSkipped(one, "jobs must request %s without a type", parts[0])
			}
		}
	}
}

// parseGresCount parses a count such as 4 or 2G.
func parseGresCount(text string) (count int64, ok bool) {
	digits := strings.TrimRight(text, "KMGTkmgt")
	n, err := strconv.ParseUint(digits, 10, 22)
	if err != nil || len(text) > len(digits)+1 {
		return 0, false
	}
	return int64(n) << (10 * strings.Index(" kmgt", strings.ToLower(text[len(digits):]))), true
}

// importGPUTypes gives each node's GPUs the types of slurm.conf, or else those of gres.conf. On a node with several types,
// the device files of gres.conf or the detected types show which GPU has which.
func (n *nodeImporter) importGPUTypes() {
	files := n.readGPUFiles()
	for _, name := range n.allNodes {
		declared := n.gpuTypes[name]
		if len(declared) == 0 {
			continue
		}
		var types []string
		for _, s := range declared {
			types = append(types, s.value)
		}
		if strings.Join(types, "") == "" {
			types = slices.Collect(maps.Values(files[name]))
		}
		types = slicesx.Distinct(types)
		source := setting{declared[0].Place, "Type", strings.Join(types, ",")}
		switch {
		case source.value == "":
		case slices.ContainsFunc(types, func(t string) bool { return !plan.IsFeatureLabel(t) || strings.ContainsAny(t, ":/") }):
			n.reportSkipped(source, "the GPUs keep the types that their nodes report, because a label cannot hold these")
		case len(types) == 1:
			n.labels[name][job.GPUTypeLabel] = types[0]
		case !slices.Equal(types, slices.Compact(slices.Sorted(maps.Values(files[name])))):
			n.renameDetectedGPUs(name, source, types)
		default:
			n.labelEachGPU(name, files[name])
			n.reportSkipped(source, "the types go to the GPUs in the order of their device files; check that the PCI addresses have the same order")
		}
	}
}

func (n *nodeImporter) labelEachGPU(node string, typeOfFile map[string]string) {
	byNumber := func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }
	for i, file := range slices.SortedFunc(maps.Keys(typeOfFile), byNumber) {
		n.labels[node][job.GPUTypeLabelAt(i)] = typeOfFile[file]
	}
}

// readGPUFiles reports the lines of gres.conf. It returns, for each node, the type of each GPU's device file.
func (n *nodeImporter) readGPUFiles() map[string]map[string]string {
	files := map[string]map[string]string{}
	for _, e := range n.gres {
		if e.get("Name").value == "" && e.get("AutoDetect").value == "" {
			n.fail(e[0].errorf("the line has neither Name nor AutoDetect"))
		}
		if e.get("Name").value != "gpu" || e.get("Type").value == "" || e.get("File").value == "" {
			n.reportIrrelevant(cmp.Or(e.get("Name"), e[0]), "nodes find their GPUs themselves, and slurm.conf has the counts")
			continue
		}
		nodes := n.allNodes
		if s := e.get("NodeName"); s.key != "" {
			nodes = n.expand(s)
		}
		paths, err := notation.ExpandHosts(strings.ReplaceAll(e.get("File").value, "/", "x"))
		if err != nil {
			n.fail(e[0].errorf("%.80s: %w", e.get("File").String(), err))
		}
		for _, node := range nodes {
			if files[node] == nil {
				files[node] = map[string]string{}
			}
			for _, path := range paths {
				files[node][path] = e.get("Type").value
			}
		}
		n.reportImported(e.get("Type"), "label %s on %s", job.GPUTypeLabel, cmp.Or(e.get("NodeName").value, "the nodes with GPUs"))
	}
	return files
}
