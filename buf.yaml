version: v2
modules:
  - path: build/proto
  - path: build/protodeps
lint:
  use:
    - STANDARD
  except:
    # Objects answer for themselves: Get returns a Run, not a GetRunResponse with one field.
    - RPC_RESPONSE_STANDARD_NAME
    - RPC_REQUEST_STANDARD_NAME
    - RPC_REQUEST_RESPONSE_UNIQUE
  ignore:
    - build/protodeps
