// Produces a greeting and consumes it, with the configuration that the client guide prints.
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

func main() {
	// Security settings go here.
	topic := "greetings"

	producer, err := kafka.NewProducer(&config)
	check(err)
	defer producer.Close()

	delivered := make(chan kafka.Event, 1)
	partition := kafka.TopicPartition{Topic: &topic, Partition: kafka.PartitionAny}
	greeting := &kafka.Message{TopicPartition: partition, Key: []byte("ada"), Value: []byte("hello")}
	check(producer.Produce(greeting, delivered))
	check((<-delivered).(*kafka.Message).TopicPartition.Error)

	config["group.id"] = "hello"
	config["auto.offset.reset"] = "earliest"
	consumer, err := kafka.NewConsumer(&config)
	check(err)
	check(consumer.Subscribe(topic, nil))

	record, err := consumer.ReadMessage(time.Minute)
	check(err)
	fmt.Printf("%s: %s\n", record.Key, record.Value)
	check(consumer.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
