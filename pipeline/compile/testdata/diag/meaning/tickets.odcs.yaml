apiVersion: v3.1.0
kind: DataContract
schema:
  - name: ticket
    properties:
      - {name: id, logicalType: integer, required: true, tags: [pii]}
      - {name: email, logicalType: string, customProperties: [{property: pii, value: email}]}
      - {name: body, logicalType: string}
      - {name: score, logicalType: number}
  - name: topic
    properties:
      - {name: topic, logicalType: string}
  - name: sure
    properties:
      - {name: confidence, logicalType: string}
