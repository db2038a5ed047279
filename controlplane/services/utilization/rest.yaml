http:
  rules:
    - selector: runink.v1.UtilizationService.Get
      get: /v1/utilization
    - selector: runink.v1.UtilizationService.ListRuns
      get: /v1/nodes/{name}/runs
