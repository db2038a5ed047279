http:
  rules:
    - selector: runink.v1.SliceTokenService.Discover
      get: /.well-known/openid-configuration
    - selector: runink.v1.SliceTokenService.GetKeySet
      get: /.well-known/jwks.json
    - selector: runink.v1.SliceTokenService.Rotate
      post: /v1/cluster/token-keys
      body: "*"
