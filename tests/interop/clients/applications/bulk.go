// The bulk load: one producer that writes large batches as fast as the brokers acknowledge them.

package main

import (
	"context"
	"log"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

const bulkValueBytes = 1024

// batchCounter counts the batches that the brokers have acknowledged.
type batchCounter struct {
	batches atomic.Int64
}

func (c *batchCounter) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, _ kgo.ProduceBatchMetrics) {
	c.batches.Add(1)
}

// produceInTurns gives each partition a record in turn, and returns when all are acknowledged.
func produceInTurns(producer *kgo.Client, value []byte, records int) {
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			log.Fatalf("cannot produce: %v", err)
		}
	}
	for number := range records {
		next := &kgo.Record{Partition: int32(number % *partitions), Value: value}
		producer.Produce(context.Background(), next, acknowledged)
	}
	if err := producer.Flush(context.Background()); err != nil {
		log.Fatalf("cannot produce: %v", err)
	}
}

func runBulk(common []kgo.Opt, requests *requestCounter) {
	written := &batchCounter{}
	producer, err := kgo.NewClient(slices.Concat(common, producerOptions("app-0", *bulkTopic), []kgo.Opt{
		kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.RecordDeliveryTimeout(timeout),
		kgo.WithHooks(written),
	})...)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()

	// An empty record in each partition opens the connections.
	produceInTurns(producer, nil, *partitions)

	random := rand.New(rand.NewPCG(*seed, 0))
	value := randomBytes(random, bulkValueBytes)
	records := int(math.Ceil(*megabytes * 1e6 / bulkValueBytes))
	whenStarted(func() map[string]any {
		requests.take()
		before := written.batches.Load()
		produceInTurns(producer, value, records)

		figures := map[string]int{
			"records": records,
			"bytes":   records * bulkValueBytes,
			"batches": int(written.batches.Load() - before),
		}
		return map[string]any{"figures": figures, "requests": requests.take()}
	})
}
