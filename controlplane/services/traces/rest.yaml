http:
  rules:
    - selector: runink.v1.TraceService.GetReceiver
      get: /v1/cluster/traces
    - selector: runink.v1.TraceService.SetReceiver
      put: /v1/cluster/traces
      body: "*"
