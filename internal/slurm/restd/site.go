package restd

import (
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm"
)

// ping reports the control plane as one controller. The leader has just responded, in authenticate.
func (r *request) ping(context.Context) (object, error) {
	o := object{"hostname": r.site.Cluster, "mode": "primary"}
	if r.version == legacy {
		o["ping"], o["status"] = "UP", 0
	} else {
		o["pinged"], o["latency"] = "UP", time.Since(r.now).Microseconds()
	}
	if r.version >= 42 {
		o["responding"], o["primary"] = true, true
	}
	return object{"pings": []object{o}}, nil
}

func (r *request) listing(name string, list rows) object {
	if r.version == legacy {
		return object{name: list}
	}
	return object{name: list, "last_update": slurm.Number(r.now.Unix())}
}

func (r *request) nodes(ctx context.Context) (object, error) {
	site, err := r.jobs.ListPartitions(ctx, &v1.ListPartitionsRequest{})
	if err != nil {
		return nil, err
	}
	nodes := slices.DeleteFunc(slurm.Nodes(site.Partitions), func(n slurm.Node) bool { return r.id != "" && n.Name != r.id })
	if r.id != "" && len(nodes) == 0 {
		return nil, errs.E(errs.NotFound, "", "Failure to query node %.80s: it is not in any partition", r.id)
	}
	return r.listing("nodes", rowsOf(nodes, r.encoder().Node)), nil
}

func (r *request) partitions(ctx context.Context) (object, error) {
	site, err := r.jobs.ListPartitions(ctx, &v1.ListPartitionsRequest{})
	if err != nil {
		return nil, err
	}
	list := slices.DeleteFunc(site.Partitions, func(x *v1.PartitionNodes) bool { return r.id != "" && x.Partition.Name != r.id })
	if r.id != "" && len(list) == 0 {
		return nil, errs.E(errs.NotFound, "Invalid partition name specified", "partition %.80q not found", r.id)
	}
	return r.listing("partitions", rowsOf(list, func(x *v1.PartitionNodes) object { return r.encoder().Partition(site, x) })), nil
}
