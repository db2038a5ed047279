http:
  rules:
    - selector: runink.v1.HealthService.Check
      get: /v1/cluster/health
