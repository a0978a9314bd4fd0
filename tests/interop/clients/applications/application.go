// One application: a producer and a member of a consumer group, which checks what arrives.

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	valueBytes = 500
	keys       = 1000
	linger     = 5 * time.Millisecond
	// How long an application waits to connect, and for its last record.
	timeout = 2 * time.Minute
)

// record is one record of the load. Its times count from the start of the load.
type record struct {
	key                int
	partition          int32
	due, sent, arrived time.Duration
}

type application struct {
	index              int
	name               string
	records            []record
	filler             []byte
	producer, consumer *kgo.Client
}

// newApplication plans the records. Their number is fixed, and their times are independent.
func newApplication(index int) *application {
	random := rand.New(rand.NewPCG(*seed, uint64(index)))
	app := &application{index: index, name: fmt.Sprintf("app-%d", index)}

	for range int(math.Ceil(*rate * *seconds)) {
		due := time.Duration(random.Float64() * *seconds * float64(time.Second))
		key := random.IntN(keys)
		app.records = append(app.records, record{key: key, partition: int32(key % *active), due: due})
	}
	slices.SortFunc(app.records, func(a, b record) int { return cmp.Compare(a.due, b.due) })

	app.filler = randomBytes(random, valueBytes-8)
	return app
}

func randomBytes(random *rand.Rand, count int) []byte {
	result := make([]byte, count)
	for i := range result {
		result[i] = byte(random.Uint32())
	}
	return result
}

func login(user string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: *password}.AsSha512Mechanism())
}

func producerOptions(user, topic string) []kgo.Opt {
	return []kgo.Opt{
		login(user),
		kgo.DefaultProduceTopic(topic),
		kgo.ProducerLinger(linger),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
}

// value returns the value of a record, which begins with its number.
func (app *application) value(number int) []byte {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, valueBytes), uint64(number))
	return append(value, app.filler...)
}

// connect returns when a marker has passed through every partition, also through the idle ones.
// By then the clients have all their connections, and are past the records of earlier loads.
func (app *application) connect(common []kgo.Opt) (err error) {
	app.producer, err = kgo.NewClient(slices.Concat(common, producerOptions(app.name, app.name))...)
	if err != nil {
		return err
	}
	app.consumer, err = kgo.NewClient(slices.Concat(common, []kgo.Opt{
		login(app.name),
		kgo.ConsumeTopics(app.name),
		kgo.ConsumerGroup(app.name),
		kgo.AutoCommitInterval(commitInterval),
	})...)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	marker := fmt.Appendf(nil, "marker %d", time.Now().UnixNano())
	markers := make([]*kgo.Record, *partitions)
	for partition := range markers {
		markers[partition] = &kgo.Record{Partition: int32(partition), Value: marker}
	}
	if err := app.producer.ProduceSync(ctx, markers...).FirstErr(); err != nil {
		return fmt.Errorf("cannot produce: %w", err)
	}

	for missing := len(markers); missing > 0; {
		fetches := app.consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("cannot consume %d of %d partitions: %w", missing, len(markers), err)
		}
		for it := range fetches.RecordsAll() {
			if bytes.Equal(it.Value, marker) {
				missing--
			}
		}
	}
	return app.consumer.CommitUncommittedOffsets(ctx)
}

// run returns when every record has been acknowledged and has arrived.
func (app *application) run(start time.Time) error {
	end := start.Add(time.Duration(*seconds*float64(time.Second)) + timeout)
	deadline, stop := context.WithDeadline(context.Background(), end)
	defer stop()
	ctx, fail := context.WithCancelCause(deadline)
	defer fail(nil)

	produced := make(chan error, 1)
	go func() { produced <- app.produce(ctx, start, fail) }()
	if err := app.consume(ctx, start); err != nil {
		return err
	}
	return cmp.Or(<-produced, context.Cause(ctx))
}

func (app *application) produce(ctx context.Context, start time.Time, fail func(error)) error {
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(fmt.Errorf("cannot produce: %w", err))
		}
	}
	for number := range app.records {
		it := &app.records[number]
		time.Sleep(it.due - time.Since(start))

		it.sent = time.Since(start)
		key := fmt.Appendf(nil, "key-%d", it.key)
		next := &kgo.Record{Partition: it.partition, Key: key, Value: app.value(number)}
		app.producer.Produce(ctx, next, acknowledged)
	}
	return app.producer.Flush(ctx)
}

// consume checks that each partition has exactly its records, in their order.
func (app *application) consume(ctx context.Context, start time.Time) error {
	expected := map[int32][]int{}
	for number := range app.records {
		partition := app.records[number].partition
		expected[partition] = append(expected[partition], number)
	}

	for missing := len(app.records); missing > 0; {
		fetches := app.consumer.PollFetches(ctx)
		now := time.Since(start)
		if err := cmp.Or(context.Cause(ctx), fetches.Err()); err != nil {
			return fmt.Errorf("%d of %d records did not arrive: %w", missing, len(app.records), err)
		}

		for it := range fetches.RecordsAll() {
			numbers := expected[it.Partition]
			if len(numbers) == 0 || !bytes.Equal(it.Value, app.value(numbers[0])) {
				return fmt.Errorf("offset %d of partition %d is not the next record that was sent", it.Offset, it.Partition)
			}
			app.records[numbers[0]].arrived = now
			expected[it.Partition] = numbers[1:]
			missing--
		}
	}
	return nil
}

// close commits, so that the next load does not read these records again, and leaves the group.
func (app *application) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	defer app.producer.Close()
	defer app.consumer.Close()
	return app.consumer.CommitUncommittedOffsets(ctx)
}
