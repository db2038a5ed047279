apiVersion: v3.1.0
kind: DataContract
id: support-tickets
version: 1.0.0
status: active
schema:
  - name: tickets
    properties:
      - name: id
        logicalType: integer
        required: true
        primaryKey: true
      - name: email
        logicalType: string
        required: true
        tags: [pii]
      - name: subject
        logicalType: string
        required: true
      - name: body
        logicalType: string
        required: true
