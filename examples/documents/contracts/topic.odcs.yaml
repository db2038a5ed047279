apiVersion: v3.1.0
kind: DataContract
id: letter-topic
version: 1.0.0
status: active
schema:
  - name: topic
    properties:
      - name: topic
        description: The model-labelled topic of a letter.
        logicalType: string
        required: true
        quality:
          - metric: invalidValues
            arguments:
              validValues: [billing, login, shipping, bug]
            mustBe: 0
