"""An idempotent producer and a group consumer at librdkafka's defaults. Sends each line of input, and reports on output."""
import sys
import threading

from confluent_kafka import Consumer, Producer

brokers, topic, partitions = sys.argv[1], sys.argv[2], int(sys.argv[3])
common = {"bootstrap.servers": brokers, "log_level": 2}
producer = Producer({**common, "enable.idempotence": True})
consumer = Consumer({**common, "group.id": "readers", "auto.offset.reset": "earliest"})


def report(event, value):
    sys.stdout.write(f"{event} {value}\n")
    sys.stdout.flush()


def on_delivery(error, message):
    report("failed" if error else "acknowledged", error or message.value().decode())


def consume():
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message and not message.error():
            report("received", message.value().decode())


def serve_deliveries():
    while True:
        producer.poll(1)


for work in (consume, serve_deliveries):
    threading.Thread(target=work, daemon=True).start()
for line in sys.stdin:
    producer.produce(topic, line.strip(), partition=int(line) % partitions, on_delivery=on_delivery)
