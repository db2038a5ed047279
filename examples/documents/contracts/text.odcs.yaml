apiVersion: v3.1.0
kind: DataContract
id: letter-text
version: 1.0.0
status: active
schema:
  - name: text
    properties:
      - {name: subject, logicalType: string, required: true}
      - {name: body, logicalType: string}
