http:
  rules:
    - selector: runink.v1.ConfigurationService.Export
      get: /v1/configuration
    - selector: runink.v1.ConfigurationService.Apply
      post: /v1/configuration
      body: "*"
