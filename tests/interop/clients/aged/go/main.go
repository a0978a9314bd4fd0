// Reads with franz-go, Sarama or kafka-go; see aged/readers.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A printer prints a record, and returns whether it was the last.
type printer func(offset int64, key, value []byte) bool

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func readFranz(bootstrap, topic string, offset int64, emit printer) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}),
	)
	check(err)
	defer client.Close()

	for {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for _, record := range fetches.Records() {
			if emit(record.Offset, record.Key, record.Value) {
				return
			}
		}
	}
}

func readSarama(bootstrap, topic string, offset int64, emit printer) {
	config := sarama.NewConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Return.Errors = true
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	consumer, err := sarama.NewConsumer([]string{bootstrap}, config)
	check(err)
	defer consumer.Close()

	partition, err := consumer.ConsumePartition(topic, 0, offset)
	check(err)
	defer partition.Close()

	for {
		select {
		case err := <-partition.Errors():
			log.Fatal(err)
		case message := <-partition.Messages():
			if emit(message.Offset, message.Key, message.Value) {
				return
			}
		}
	}
}

func readKafkaGo(bootstrap, topic string, offset int64, emit printer) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{bootstrap}, Topic: topic, MaxWait: time.Second})
	defer reader.Close()
	check(reader.SetOffset(offset))

	for {
		message, err := reader.ReadMessage(context.Background())
		check(err)
		if emit(message.Offset, message.Key, message.Value) {
			return
		}
	}
}

func main() {
	readers := map[string]func(string, string, int64, printer){
		"franz-go": readFranz,
		"sarama":   readSarama,
		"kafka-go": readKafkaGo,
	}
	read, bootstrap := readers[os.Args[1]], os.Args[2]

	for _, position := range os.Args[3:] {
		topic, number, _ := strings.Cut(position, ":")
		start, err := strconv.ParseInt(number, 10, 64)
		check(err)

		read(bootstrap, topic, start, func(offset int64, key, value []byte) bool {
			fmt.Printf("%s %d %s %s\n", position, offset, key, value)
			return string(key) == "last"
		})
	}
}
