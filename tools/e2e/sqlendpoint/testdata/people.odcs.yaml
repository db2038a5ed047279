apiVersion: v3.1.0
kind: DataContract
id: people
version: 1.0.0
status: active
schema:
  - name: people
    properties:
      - {name: id, logicalType: integer, required: true}
      - {name: email, logicalType: string, required: true, tags: [pii]}
      - {name: born, logicalType: integer, required: true, tags: [pii]}
      - {name: phone, logicalType: string, tags: [pii], customProperties: [{property: mask, value: tokenize}]}
      - {name: city, logicalType: string}
