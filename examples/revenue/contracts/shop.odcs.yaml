apiVersion: v3.1.0
kind: DataContract
id: revenue-shops
version: 1.0.0
status: active
schema:
  - name: shops
    properties:
      - name: id
        logicalType: integer
        required: true
      - name: city
        logicalType: string
        required: true
      - name: op
        logicalType: string
        required: true
