http:
  rules:
    - selector: runink.v1.OpenLineageService.Post
      post: /v1/lineage/events
      body: "*"
    - selector: runink.v1.OpenLineageService.SetEndpoint
      put: /v1/herds/{herd}/lineage-endpoint
      body: "*"
    - selector: runink.v1.OpenLineageService.GetEndpoint
      get: /v1/herds/{herd}/lineage-endpoint
