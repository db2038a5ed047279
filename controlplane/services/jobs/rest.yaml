http:
  rules:
    - selector: runink.v1.JobService.Submit
      post: /v1/jobs
      body: "*"
    - selector: runink.v1.JobService.List
      get: /v1/jobs
    - selector: runink.v1.JobService.Wait
      get: /v1/jobs/{id}/end
    - selector: runink.v1.JobService.Change
      post: /v1/jobs/{id}
      body: "*"
    - selector: runink.v1.JobService.ListPartitions
      get: /v1/partitions
    - selector: runink.v1.JobService.Priorities
      get: /v1/priorities
    - selector: runink.v1.JobService.Explain
      get: /v1/jobs/{id}/explanation
    - selector: runink.v1.JobService.ReadScript
      get: /v1/jobs/{id}/script
