// franz-go and its package sr. The verbs are those of python_client.py.
//
// Unlike the clients of Python and JavaScript, this one compiles the Protobuf text that the registry prints.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

var (
	ctx      = context.Background()
	header   sr.ConfluentHeader
	registry *sr.Client
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type order struct {
	Number   int64  `avro:"number" json:"number"`
	Writer   string `avro:"writer" json:"writer"`
	Customer struct {
		Name string `avro:"name" json:"name"`
	} `avro:"customer" json:"customer"`
	Price  float64           `avro:"price" json:"price"`
	Paid   bool              `avro:"paid" json:"paid"`
	State  string            `avro:"state" json:"state"`
	Sizes  []int32           `avro:"sizes" json:"sizes"`
	Labels map[string]string `avro:"labels" json:"labels"`
	Note   *string           `avro:"note" json:"note"`
}

// codec turns JSON into the bytes of one schema and back. Only Protobuf has an index.
type codec struct {
	schema sr.Schema
	avro   avro.Schema
	file   protoreflect.FileDescriptor
}

func newCodec(schema sr.Schema) codec {
	texts := map[string]string{}
	for _, reference := range schema.References {
		texts[reference.Name] = must(registry.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema.Schema
	}
	c := codec{schema: schema}
	switch schema.Type {
	case sr.TypeAvro:
		names := &avro.SchemaCache{}
		for _, text := range texts {
			must(avro.ParseWithCache(text, "", names))
		}
		c.avro = must(avro.ParseWithCache(schema.Schema, "", names))
	case sr.TypeProtobuf:
		texts["order.proto"] = schema.Schema
		sources := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
		compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
		c.file = must(compiler.Compile(ctx, "order.proto"))[0]
	}
	return c
}

func (c codec) encode(line []byte) (index []int, data []byte) {
	switch c.schema.Type {
	case sr.TypeAvro:
		var value order
		check(json.Unmarshal(line, &value))
		return nil, must(avro.Marshal(c.avro, value))
	case sr.TypeProtobuf:
		value := dynamicpb.NewMessage(c.file.Messages().ByName("Order"))
		check(protojson.Unmarshal(line, value))
		return []int{value.Descriptor().Index()}, must(proto.Marshal(value))
	}
	return nil, line
}

func (c codec) decode(index []int, data []byte) []byte {
	switch c.schema.Type {
	case sr.TypeAvro:
		var value order
		check(avro.Unmarshal(c.avro, data, &value))
		return must(json.Marshal(value))
	case sr.TypeProtobuf:
		value := dynamicpb.NewMessage(c.file.Messages().Get(index[0]))
		check(proto.Unmarshal(data, value))
		return must(protojson.Marshal(value))
	}
	return data
}

func write(kafka *kgo.Client, topic, kind, file, references string) {
	schema := sr.Schema{Schema: string(must(os.ReadFile(file)))}
	check(schema.Type.UnmarshalText([]byte(kind)))
	check(json.Unmarshal([]byte(references), &schema.References))
	if schema.Type == sr.TypeProtobuf {
		// The JavaScript client finds only types with full names, which normalization gives them.
		ctx = sr.WithParams(ctx, sr.Normalize)
	}
	registered := must(registry.CreateSchema(ctx, topic+"-value", schema))
	c := newCodec(registered.Schema)
	var records []*kgo.Record
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		index, data := c.encode(lines.Bytes())
		value := append(must(header.AppendEncode(nil, registered.ID, index)), data...)
		records = append(records, &kgo.Record{Topic: topic, Value: value})
	}
	check(kafka.ProduceSync(ctx, records...).FirstErr())
}

func read(kafka *kgo.Client, topic string, count int) {
	codecs := map[string]codec{}
	kafka.AddConsumeTopics(topic)
	for count > 0 {
		fetches := kafka.PollRecords(ctx, count)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			count--
			// The name of the schema and the index lie before the data, or in a header.
			prefix, inHeader := record.Value, len(record.Headers) > 0
			if inHeader {
				prefix = record.Headers[0].Value
			}
			id, guid, rest, err := header.DecodeIDOrGUID(prefix)
			check(err)
			name := fmt.Sprint(id, guid)
			if _, known := codecs[name]; !known && inHeader {
				codecs[name] = newCodec(must(registry.SchemaByGUID(ctx, guid)).Schema)
			} else if !known {
				codecs[name] = newCodec(must(registry.SchemaByID(ctx, id)))
			}
			var index []int
			if codecs[name].schema.Type == sr.TypeProtobuf {
				index, rest, err = header.DecodeIndex(rest, 1)
				check(err)
			}
			if inHeader {
				rest = record.Value
			}
			fmt.Printf("%s\n", codecs[name].decode(index, rest))
		}
	}
}

func main() {
	verb, bootstrap, url, topic, kind, rest := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6:]
	registry = must(sr.NewClient(sr.URLs(url)))
	// By default it compresses with Snappy, which kafkajs cannot read.
	kafka := must(kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ProducerBatchCompression(kgo.NoCompression())))
	defer kafka.Close()
	if verb == "write" {
		write(kafka, topic, kind, rest[0], rest[1])
	} else {
		read(kafka, topic, must(strconv.Atoi(rest[0])))
	}
}
