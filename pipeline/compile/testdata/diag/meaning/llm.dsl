@source("file://tickets.csv", on_error=fail) @contract("tickets.odcs.yaml#ticket")

@step("derive", sender="lower(email)", on_error=fail)

@llm("gpt", on_error=fail, budget="5", max_tokens=0)

@llm("local:m", from=derive, name=a, prompt="topic.md", input=[body, sender], allow_pii=[email], output="tickets.odcs.yaml#topic", key=[idd])
@secret("llm/key")

@llm("local:m", name=b, prompt="none.md", input=[body], output="tickets.odcs.yaml#topic", on_error=fail)

@llm("local:m", from=derive, name=c, prompt="plain.md", input=[body], output="tickets.odcs.yaml#sure", on_error=fail) @annotate

@sink("file://annotations.runink.jsonl", from=[llm, b, c], on_error=fail)

@sink("file://masked.csv", from=derive, mask=true)

@step("select", from=derive, fields=[body])

@sink("file://bodies.csv", mask=true)
