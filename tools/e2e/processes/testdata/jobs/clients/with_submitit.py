import submitit

executor = submitit.AutoExecutor(folder="logs/%j")
executor.update_parameters(timeout_min=5, mem_gb=1)
single = executor.submit(pow, 7, 2)
array = executor.map_array(pow, [0, 1, 2], [2, 2, 2])
executor.update_parameters(nodes=2)
ranks = executor.submit(lambda: submitit.JobEnvironment().global_rank)
print(single.result(), [job.result() for job in array], ranks.results())
