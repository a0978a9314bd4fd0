package main

import (
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// Sarama leaves SCRAM to another library.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *scramClient) Begin(user, password, authorizationID string) error {
	s.ClientConversation = must(s.hash.NewClient(user, password, authorizationID)).NewConversation()
	return nil
}

func (c testCase) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: c.JWT}, nil
}

func runSarama(c testCase) (int, error) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	config.Net.TLS.Enable, config.Net.TLS.Config = c.CA != "", c.tlsConfig()
	login := &config.Net.SASL
	login.Enable, login.Mechanism = c.Mechanism != "", sarama.SASLMechanism(c.Mechanism)
	login.User, login.Password, login.TokenProvider = c.User, c.Password, c
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &scramClient{hash: map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[c.Mechanism]}
	}
	producer, err := sarama.NewSyncProducer([]string{c.Bootstrap}, config)
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	consumer := must(sarama.NewConsumer([]string{c.Bootstrap}, config))
	defer consumer.Close()
	partition := must(consumer.ConsumePartition(c.Topic, 0, sarama.OffsetOldest))
	defer partition.Close()
	send := func() error {
		return producer.SendMessages([]*sarama.ProducerMessage{{Topic: c.Topic, Key: sarama.StringEncoder(c.Name), Value: sarama.StringEncoder(c.Value)}})
	}
	return c.roundTrip(send, func() (key, value []byte, err error) {
		record := <-partition.Messages()
		return record.Key, record.Value, nil
	})
}
