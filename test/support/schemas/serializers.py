"""Round-trips records through confluent-kafka's three serializers on bound topics, and prints the results as JSON."""
import json
import sys
from urllib.request import Request, urlopen

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf.type_pb2 import Field

broker, admin = sys.argv[1:]
registry = SchemaRegistryClient({"url": f"{admin}/registry", "timeout": 60})
producer = Producer({"bootstrap.servers": broker, "enable.idempotence": True})
consumer = Consumer({"bootstrap.servers": broker, "group.id": "serializers", "fetch.wait.max.ms": 10})


def round_trip(topic, serialize, deserialize, value, damage):
    context = SerializationContext(topic, "value")
    payload = serialize(value, context)
    binding = json.dumps({"value": [f"{topic}-value"]}).encode()
    urlopen(Request(f"{admin}/api/v1/topics/{topic}/schema", binding, method="PUT")).close()
    errors = []
    for sent in [damage(payload), payload]:
        producer.produce(topic, sent, partition=0, on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(60)
    consumer.assign([TopicPartition(topic, 0, 0)])
    equal = deserialize(consumer.poll(60).value(), context) == value
    return {"topic": topic, "equal": equal, "errors": errors, "invalid": damage(payload).hex()}


user = {"id": 2**60, "name": "Ada"}
fields = [{"name": "id", "type": "long"}, {"name": "name", "type": "string"}]
avro = json.dumps({"type": "record", "name": "User", "fields": fields})
json_schema = json.dumps({"title": "User", "type": "object", "properties": {"name": {"type": "string"}}})
results = [
    round_trip("avro", AvroSerializer(registry, avro), AvroDeserializer(registry), user, lambda data: data[:-1]),
    round_trip(
        "json",
        JSONSerializer(json_schema, registry),
        JSONDeserializer(None, schema_registry_client=registry),
        user,
        lambda data: data.replace(b'"Ada"', b"1"),
    ),
    round_trip(
        "protobuf",
        ProtobufSerializer(Field, registry),
        ProtobufDeserializer(Field),
        Field(number=1, name="Ada"),
        lambda data: data[:-1],
    ),
]
print(json.dumps(results))
producer.close()
consumer.close()
