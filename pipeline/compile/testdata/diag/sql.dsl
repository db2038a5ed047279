# What people type who know SQL, and files that no source reads.
@source("file://trees.csv", name="trees") @contract("contracts.Flight")
Given trees

@step("filter", where="origin = 'SLC'", from="trees")
When one sign is missing

@step("filter", where="origin LIKE 'S%'", from="trees")
And a word is another one

@step("filter", where="origin == 'SLC' AND delay > 2", from="trees")
And a word is in capitals

@step("sort", by=["delay DESC"], from="trees")
And the order is a word

@source("file://trees.xls", name="sheet") @contract("contracts.Flight")
Given a workbook

@source("file://nowhere/", name="folder")
Given a folder

@step("rename", `Date`="date", `Delay`="delay", from="trees")
And names in capitals

@step("Late")
When a Go step has them in small letters
