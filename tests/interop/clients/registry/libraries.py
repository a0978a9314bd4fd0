"""Writes and reads records with Apache Avro's library or with Google's for Protobuf.

    write BOOTSTRAP URL FILE TOPIC            FILE has the schema, as the REST API gives it, and values
    read  BOOTSTRAP URL FILE COUNT TOPIC...   FILE gets the values of each topic

FILE is a pickle. A message is a dict of its fields, without those that are unset and have presence.
"""

import copyreg
import datetime
import functools
import io
import json
import os
import pickle
import sys
import sysconfig
import tempfile
import urllib.request
from pathlib import Path

import avro.io
import avro.schema
import avro.timezones
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import Message
from grpc_tools import protoc

# The Python that reads FILE lacks the library, and so its class for UTC.
copyreg.pickle(avro.timezones.UTCTzinfo, lambda _: (datetime.timezone, (datetime.timedelta(0),)))


class Avro:
    indexes = b""

    def __init__(self, text):
        self.schema = avro.schema.parse(text)

    def encode(self, value):
        out = io.BytesIO()
        avro.io.DatumWriter(self.schema).write(value, avro.io.BinaryEncoder(out))
        return out.getvalue()

    def decode(self, data):
        source = io.BytesIO(data)
        value = avro.io.DatumReader(self.schema).read(avro.io.BinaryDecoder(source))
        assert not source.read(), f"bytes follow the value in {data}"
        return value


class Protobuf:
    """The first message of a file."""

    indexes = b"\0"

    def __init__(self, text):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "root.proto").write_text(text)
            well_known = os.path.join(os.path.dirname(protoc.__file__), "_proto")
            includes = [f"-I{it}" for it in (folder, well_known, sysconfig.get_paths()["purelib"])]
            words = ["protoc", *includes, "--include_imports", f"-o{folder}/set", "root.proto"]
            assert protoc.main(words) == 0, text
            files = descriptor_pb2.FileDescriptorSet.FromString(Path(folder, "set").read_bytes()).file
        pool = descriptor_pool.DescriptorPool()
        for file in files:
            pool.Add(file)
        first = pool.FindMessageTypeByName(files[-1].message_type[0].name)
        self.message = message_factory.GetMessageClass(first)

    def encode(self, value):
        return self.message(**value).SerializeToString()

    def decode(self, data):
        message = self.message.FromString(data)
        size = message.ByteSize()
        message.DiscardUnknownFields()
        assert message.ByteSize() == size, f"there are unknown fields in {data}"
        return as_dict(message)


def as_dict(value):
    if isinstance(value, Message):
        fields = value.DESCRIPTOR.fields
        names = [it.name for it in fields if not it.has_presence or value.HasField(it.name)]
        return {name: as_dict(getattr(value, name)) for name in names}
    if isinstance(value, (bool, int, float, str, bytes)):
        return value
    if hasattr(value, "keys"):
        return {key: as_dict(value[key]) for key in value}
    return [as_dict(item) for item in value]


def library_for(schema):
    return (Protobuf if schema.get("schemaType") == "PROTOBUF" else Avro)(schema["schema"])


def write(bootstrap, _url, file, topic):
    """The topic must take every value, and must refuse bytes that are none."""
    schema, values = pickle.loads(Path(file).read_bytes())
    library, producer = library_for(schema), Producer({"bootstrap.servers": bootstrap})
    prefix = b"\0" + schema["id"].to_bytes(4, "big") + library.indexes

    def errors_for(records):
        errors = []
        for data in records:
            producer.produce(topic, prefix + data, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(120) == 0
        return [error for error in errors if error]

    errors = errors_for(map(library.encode, values))
    assert not errors, errors
    assert [error.code() for error in errors_for([b"\xff"])] == [KafkaError.INVALID_RECORD]


def read(bootstrap, url, file, count, *topics):
    @functools.cache
    def library_with(schema_id):
        with urllib.request.urlopen(f"{url}/schemas/ids/{schema_id}") as answer:
            return library_for(json.load(answer))

    def decode(record):
        library = library_with(int.from_bytes(record[1:5], "big"))
        assert record[:1] == b"\0" and record[5:].startswith(library.indexes), record
        return library.decode(record[5 + len(library.indexes) :])

    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0) for topic in topics])
    values = {topic: [] for topic in topics}
    for record in consumer.consume(int(count) * len(topics), 120):
        assert not record.error(), record.error()
        values[record.topic()].append(decode(record.value()))
    consumer.close()
    Path(file).write_bytes(pickle.dumps(values))


{"write": write, "read": read}[sys.argv[1]](*sys.argv[2:])
