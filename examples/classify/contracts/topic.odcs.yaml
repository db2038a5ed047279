apiVersion: v3.1.0
kind: DataContract
id: topic
version: 1.0.0
status: active
schema:
  - name: topic
    properties:
      - {name: topic, logicalType: string, required: true, description: The model-labelled topic.}
      - {name: confidence, logicalType: number, required: true, logicalTypeOptions: {minimum: 0, maximum: 1}}
