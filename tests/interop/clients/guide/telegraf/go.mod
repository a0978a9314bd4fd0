// Pins the Telegraf that the test builds. There is no source here, so `go mod tidy` would empty it.
module telegraf

go 1.27.0

require github.com/influxdata/telegraf v1.41.0
