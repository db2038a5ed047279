apiVersion: v3.1.0
kind: DataContract
id: share
version: 1.0.0
status: active
schema:
  - name: share
    properties:
      - {name: share, logicalType: integer, required: true}
      - {name: sees, logicalType: string, required: true}
