http:
  rules:
    - selector: runink.v1.StreamService.Stop
      post: /v1/runs/{id}/stop
      body: "*"
    - selector: runink.v1.StreamService.List
      get: /v1/streams
    - selector: runink.v1.StreamService.Compare
      post: /v1/herds/{herd}/streams/{name}/compare
      body: "*"
    - selector: runink.v1.StreamService.Release
      post: /v1/herds/{herd}/streams/{name}/release
      body: "*"
    - selector: runink.v1.StreamService.Delete
      delete: /v1/herds/{herd}/streams/{name}
