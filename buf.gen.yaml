version: v2
plugins:
  - local: build/bin/protoc-gen-go
    out: api
    opt: paths=source_relative
  - local: build/bin/protoc-gen-go-grpc
    out: api
    opt: paths=source_relative
  - local: build/bin/protoc-gen-grpc-gateway
    out: api
    opt:
      - paths=source_relative
      - grpc_api_configuration=build/proto/rest.yaml
      - strict_deep_wildcard=true
      - omit_package_doc=true
  # tools/openapi makes api/runink/v1/openapi.json from it.
  - local: build/bin/protoc-gen-openapiv2
    out: build/openapi
    strategy: all
    opt:
      - grpc_api_configuration=build/proto/rest.yaml
      - allow_merge=true
      - merge_file_name=runink
      - json_names_for_fields=false
      - disable_default_errors=true
      - use_allof_for_refs=true
      - openapi_naming_strategy=simple
      - simple_operation_ids=false
inputs:
  - directory: build/proto
