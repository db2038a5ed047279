apiVersion: v3.1.0
kind: DataContract
id: auction-lots
version: 1.0.0
status: active
schema:
  - name: lots
    properties:
      - name: id
        logicalType: integer
        required: true
      - name: category
        logicalType: string
        required: true
