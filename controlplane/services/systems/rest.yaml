http:
  rules:
    - selector: runink.v1.SystemService.List
      get: /v1/systems
    - selector: runink.v1.SystemService.Put
      put: /v1/systems/{name}
      body: version
    - selector: runink.v1.SystemService.Delete
      delete: /v1/systems/{name}
    - selector: runink.v1.SystemService.ListExtensions
      get: /v1/extensions
    - selector: runink.v1.SystemService.PutExtension
      put: /v1/extensions/{name}
      body: "*"
    - selector: runink.v1.SystemService.DeleteExtension
      delete: /v1/extensions/{name}
