http:
  rules:
    - selector: runink.v1.RolloutService.Start
      post: /v1/rollouts
      body: "*"
    - selector: runink.v1.RolloutService.List
      get: /v1/rollouts
    - selector: runink.v1.RolloutService.Get
      get: /v1/rollouts/{id}
    - selector: runink.v1.RolloutService.Change
      post: /v1/rollouts/{id}
      body: "*"
