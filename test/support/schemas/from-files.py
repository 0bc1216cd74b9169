"""
Registers the schemas in files/ as a deployment would, and sends a record through each of confluent-kafka's serializers.
The serializers spell the schemas their own way. Prints the results as JSON.
"""
import base64
import json
import sys
from pathlib import Path
from urllib.request import Request, urlopen

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pool, message_factory

broker, admin = sys.argv[1:]
files = Path(__file__).parent / "files"
producer = Producer({"bootstrap.servers": broker})
consumer = Consumer({"bootstrap.servers": broker, "group.id": "from-files", "fetch.wait.max.ms": 10})

# "fresh" leaves the registration of the topic's subject to the serializer.
MODES = {
    "lookup": {"auto.register.schemas": False},
    "auto": {},
    "latest": {"auto.register.schemas": False, "use.latest.version": True},
    "fresh": {},
}


def new_client():
    """Each client has an empty cache, like a separate application."""
    return SchemaRegistryClient({"url": f"{admin}/registry", "timeout": 60})


def send(topic, payload):
    binding = json.dumps({"value": [f"{topic}-value"], "encoding": "confluent"}).encode()
    urlopen(Request(f"{admin}/api/v1/topics/{topic}/schema", binding, method="PUT")).close()
    errors = []
    producer.produce(topic, payload, partition=0, on_delivery=lambda error, _: errors.append(error and error.name()))
    producer.flush(60)
    if errors[0]:
        return errors[0], payload
    consumer.assign([TopicPartition(topic, 0, 0)])
    return None, consumer.poll(60).value()


def check(kind, extension, reference_name, serializer_of, deserializer_of, value):
    registry = new_client()
    subject = f"customer.{extension}"
    registry.register_schema(subject, Schema((files / subject).read_text(), kind.upper()))
    references = [SchemaReference(reference_name, subject, 1)]
    from_file = Schema((files / f"order.{extension}").read_text(), kind.upper(), references)
    file_id = registry.register_schema(f"order.{extension}", from_file)
    for mode, config in MODES.items():
        topic = f"{kind}-{mode}"
        if mode != "fresh":
            registry.register_schema(f"{topic}-value", from_file)
        context = SerializationContext(topic, "value")
        error, payload = send(topic, serializer_of(references, config)(value, context))
        yield topic, {
            "equal": deserializer_of()(payload, context) == value,
            "error": error,
            "versions": registry.get_versions(f"{topic}-value"),
            "sameId": int.from_bytes(payload[1:5], "big") == file_id and registry.get_versions(subject) == [1],
        }


def avro_serializer(references, config):
    schema = json.loads((files / "order.avsc").read_text())
    schema.update(name="Order", namespace="shop")
    schema["fields"][1]["type"] = {"type": "long"}
    return AvroSerializer(new_client(), Schema(json.dumps(schema), "AVRO", references), conf=config)


def json_serializer(references, config):
    text = json.dumps(json.loads((files / "order.json").read_text()), sort_keys=True)
    return JSONSerializer(Schema(text, "JSON", references), new_client(), conf=config)


# This is what the module that protoc generates does.
descriptors = json.loads((files / "protoc-descriptors.json").read_text())
pool = descriptor_pool.Default()
for name in ["customer.proto", "order.proto"]:
    pool.AddSerializedFile(base64.b64decode(descriptors[name]))
# A nested message after a map, whose entry type also has an index.
Line = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order.Line"))
Order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
line = Line(article="pen", seller={"name": "Bo", "number": 0}, notes={"color": "red"})
order = Order(customer={"name": "Ada"}, item_counts={"pen": 2}, lines=[line], card="1234", total={"scale": 2})

results = {
    **dict(check("avro", "avsc", "shop.Customer", avro_serializer, lambda: AvroDeserializer(new_client()),
                 {"customer": {"name": "Ada"}, "until": 2**62})),
    **dict(check("json", "json", "customer.json", json_serializer,
                 lambda: JSONDeserializer(None, schema_registry_client=new_client()),
                 {"customer": {"name": "Ada-Bo"}, "total": 19.75})),
    **dict(check("protobuf", "proto", "customer.proto", lambda _, config: ProtobufSerializer(Order, new_client(), config),
                 lambda: ProtobufDeserializer(Order, None, new_client()), order)),
}
nested = ProtobufSerializer(Line, new_client(), MODES["lookup"])(line, SerializationContext("protobuf-lookup", "value"))
results["protobuf-lookup"]["error"] = results["protobuf-lookup"]["error"] or send("protobuf-lookup", nested)[0]
print(json.dumps(results))
producer.close()
consumer.close()
