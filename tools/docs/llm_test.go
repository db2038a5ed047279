package docs

import "maps"

// The commands that need a language model.
func init() {
	maps.Copy(elsewhere, map[string]string{
		"make example-tickets":                                  "TestTicketsExample",
		"make example-tickets TICKETS=my-tickets.csv":           "TestTicketsOfTheUser, up to the run",
		"make example-tickets TICKETS=s3://support/tickets.csv": "TestTicketsExample, with its own bucket",
		"runink run --local tickets.dsl":                        "TestTicketsExample",
		"runink dev FILE.dsl":                                   "TestTicketsExample, with its file",
		"runink llm provider put openai --herd support --url https://api.openai.com/v1 --price 'gpt-4o-mini=0.15/0.60 USD'":             "TestLanguageModels, with its own server",
		"runink secret put --herd support llm/openai --file openai.key":                                                                 "TestLanguageModels, with its own key",
		"runink llm provider put local --herd support --port 8080 --gpus 1 --mem 8Gi -- llama-server -m /models/small.gguf --port 8080": "TestLanguageModels, with its own program",
		"runink llm provider list": "TestLanguageModels",
		"runink llm eval tickets.dsl --rows data/held-out.csv --prompt prompts/topic.md --prompt prompts/short.md": "TestTicketsExample",
	})
}
