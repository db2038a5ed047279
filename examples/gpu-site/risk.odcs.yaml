apiVersion: v3.1.0
kind: DataContract
id: risk
version: 1.0.0
status: active
schema:
  - name: risk
    properties:
      - {name: risk, logicalType: number, required: true, logicalTypeOptions: {minimum: 0, maximum: 1}}
