options(clustermq.scheduler = "slurm")
cat(unlist(clustermq::Q(function(x) x * 2, x = 1:3, n_jobs = 1, memory = 500)))
