apiVersion: v3.1.0
kind: DataContract
id: score
version: 1.0.0
status: active
schema:
  - name: score
    properties:
      - {name: score, logicalType: number}
