// Pins the Telegraf that the test builds. There is no source here, so `go mod tidy` would empty it.
module telegraf

go 1.26

require github.com/influxdata/telegraf v1.37.2
