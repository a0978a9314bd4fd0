// The load of benches/production: applications that each produce to a topic and consume it, or
// the bulk load of bulk.go.
//
// It prints "ready" when all are connected, and starts when it reads a line. When the load is
// complete, it prints the result as a line of JSON. It disconnects when its input ends, so that the
// caller can measure the brokers without the cost of logins and of leaving the groups.
package main

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	bootstrap    = flag.String("bootstrap", "", "a listener with TLS and SCRAM-SHA-512")
	caFile       = flag.String("ca", "", "the certificate of the brokers' CA")
	password     = flag.String("password", "", "the password of every user")
	applications = flag.Int("applications", 30, "app-0 and so on each name a user, a topic and a group")
	partitions   = flag.Int("partitions", 6, "the partitions of each topic")
	active       = flag.Int("active", 6, "how many of them get the load")
	rate         = flag.Float64("rate", 30, "records per second of each application")
	seconds      = flag.Float64("seconds", 30, "the duration of the load")
	seed         = flag.Uint64("seed", 1, "decides the times, keys and values")
	bulkTopic    = flag.String("bulk", "", "a topic that app-0 fills, instead of the applications' load")
	megabytes    = flag.Float64("megabytes", 500, "the size of the bulk load's values")
	batchBytes   = flag.Int("batch-bytes", 1_000_000, "the limit of the bulk load's batches")
)

// franz-go's default. The applications start spread over it, so that they do not commit together.
const commitInterval = 5 * time.Second

// requestCounter counts the requests of all clients by API.
type requestCounter struct {
	mutex  sync.Mutex
	counts map[string]int
}

func (c *requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.counts[kmsg.NameForKey(key)]++
}

// take returns the counts since the last call.
func (c *requestCounter) take() map[string]int {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	counts := maps.Clone(c.counts)
	clear(c.counts)
	return counts
}

func tlsConfig() *tls.Config {
	certificate, err := os.ReadFile(*caFile)
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	return &tls.Config{RootCAs: roots}
}

// inParallel calls step for every application, and ends the program at the first error.
func inParallel(apps []*application, step func(*application) error) {
	var group sync.WaitGroup
	for _, app := range apps {
		group.Go(func() {
			if err := step(app); err != nil {
				log.Fatalf("%s: %v", app.name, err)
			}
		})
	}
	group.Wait()
}

func percentileMs(records []record, share float64, of func(record) time.Duration) float64 {
	durations := make([]time.Duration, len(records))
	for i, it := range records {
		durations[i] = of(it)
	}
	slices.Sort(durations)
	return durations[int(share*float64(len(durations)))].Seconds() * 1000
}

// figures returns the result, with the names that benches/validity.py reads.
func figures(records []record) map[string]float64 {
	slices.SortFunc(records, func(a, b record) int { return cmp.Compare(a.due, b.due) })
	latency := func(it record) time.Duration { return it.arrived - it.due }
	lateness := func(it record) time.Duration { return it.sent - it.due }

	count, third := float64(len(records)), (len(records)+2)/3
	elapsed := *seconds
	for _, it := range records {
		elapsed = max(elapsed, it.arrived.Seconds())
	}

	return map[string]float64{
		"records":            count,
		"rate":               count / *seconds,
		"received rate":      count / elapsed,
		"first third p50 ms": percentileMs(records[:third], 0.5, latency),
		"last third p50 ms":  percentileMs(records[len(records)-third:], 0.5, latency),
		"late p50 ms":        percentileMs(records, 0.5, lateness),
		"late p99 ms":        percentileMs(records, 0.99, lateness),
		"p50 ms":             percentileMs(records, 0.5, latency),
		"p99 ms":             percentileMs(records, 0.99, latency),
	}
}

// whenStarted runs a load between the lines that the top of this file describes.
func whenStarted(load func() map[string]any) {
	fmt.Println("ready")
	input := bufio.NewReader(os.Stdin)
	if _, err := input.ReadString('\n'); err != nil {
		return
	}

	if err := json.NewEncoder(os.Stdout).Encode(load()); err != nil {
		log.Fatal(err)
	}
	io.Copy(io.Discard, input)
}

func runApplications(common []kgo.Opt, requests *requestCounter) {
	apps := make([]*application, *applications)
	for index := range apps {
		apps[index] = newApplication(index)
	}
	inParallel(apps, func(app *application) error {
		time.Sleep(commitInterval * time.Duration(app.index) / time.Duration(len(apps)))
		return app.connect(common)
	})
	defer inParallel(apps, (*application).close)

	whenStarted(func() map[string]any {
		requests.take()
		start := time.Now()
		inParallel(apps, func(app *application) error { return app.run(start) })
		counts := requests.take()

		var records []record
		for _, app := range apps {
			records = append(records, app.records...)
		}
		return map[string]any{"figures": figures(records), "requests": counts}
	})
}

func main() {
	log.SetFlags(0)
	flag.Parse()

	requests := &requestCounter{counts: map[string]int{}}
	common := []kgo.Opt{kgo.SeedBrokers(*bootstrap), kgo.DialTLSConfig(tlsConfig()), kgo.WithHooks(requests)}
	if *bulkTopic != "" {
		runBulk(common, requests)
	} else {
		runApplications(common, requests)
	}
}
