http:
  rules:
    - selector: runink.v1.SystemService.List
      get: /v1/systems
    - selector: runink.v1.SystemService.Put
      put: /v1/systems/{name}
      body: version
    - selector: runink.v1.SystemService.Delete
      delete: /v1/systems/{name}
