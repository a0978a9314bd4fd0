package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func runFranz(c testCase) (int, error) {
	options := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap), kgo.DialTLSConfig(c.tlsConfig()), kgo.ConsumeTopics(c.Topic), kgo.FetchMaxWait(50 * time.Millisecond)}
	// kafkajs reads the same topic, and it has no Snappy.
	options = append(options, kgo.ProducerBatchCompression(kgo.NoCompression()))
	if c.Mechanism != "" {
		user := scram.Auth{User: c.User, Pass: c.Password, IsToken: c.IsToken}
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: c.User, Pass: c.Password}.AsMechanism(),
			"SCRAM-SHA-256": user.AsSha256Mechanism(),
			"SCRAM-SHA-512": user.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: c.JWT}.AsMechanism(),
		}[c.Mechanism]))
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := client.Ping(ctx); err != nil {
		return 0, err
	}
	send := func() error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: c.Topic, Key: []byte(c.Name), Value: []byte(c.Value)}).FirstErr()
	}
	return c.roundTrip(send, func() (key, value []byte, err error) {
		fetches := client.PollRecords(ctx, 1)
		fetches.EachRecord(func(record *kgo.Record) { key, value = record.Key, record.Value })
		return key, value, fetches.Err()
	})
}
