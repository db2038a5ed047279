module example.com/rows

go 1.27
