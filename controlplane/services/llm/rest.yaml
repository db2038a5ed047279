http:
  rules:
    - selector: runink.v1.LLMService.PutProvider
      put: /v1/herds/{herd}/llm-providers/{name}
      body: "*"
    - selector: runink.v1.LLMService.ListProviders
      get: /v1/llm-providers
    - selector: runink.v1.LLMService.DeleteProvider
      delete: /v1/herds/{herd}/llm-providers/{name}
