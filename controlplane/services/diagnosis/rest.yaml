http:
  rules:
    - selector: runink.v1.DiagnosisService.GetKernelLog
      get: /v1/nodes/{node}/kernel-log
    - selector: runink.v1.DiagnosisService.GetHardware
      get: /v1/nodes/{node}/hardware
    - selector: runink.v1.DiagnosisService.GetCrash
      get: /v1/nodes/{node}/crash
    - selector: runink.v1.DiagnosisService.GetSupport
      get: /v1/nodes/{node}/support
    - selector: runink.v1.DiagnosisService.Reseal
      post: /v1/nodes/{node}/reseal
      body: "*"
