package docs

func init() { elsewhere["runink herd mask analytics on"] = "TestLakeToWarehouse, with its own herd" }
