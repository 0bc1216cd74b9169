"""An idempotent producer and a group consumer, which librdkafka.ts drives with one JSON object per line."""
import json
import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition

topic, common, group = json.loads(sys.argv[1])
output = threading.Lock()
# Only the polling thread uses the consumer, because a call from another would wait for the poll.
finished = []


def emit(**event):
    with output:
        print(json.dumps(event), flush=True)


def on_error(error):
    # The others only tell of connections that the library opens again.
    if error.fatal():
        emit(error=str(error))


producer = Producer({**common, "error_cb": on_error, "enable.idempotence": True})
consumer = Consumer(
    {**common, **group, "error_cb": on_error, "auto.offset.reset": "earliest", "enable.auto.offset.store": False}
)


def consume():
    consumer.subscribe([topic], on_revoke=lambda *_: emit(error="the group revoked the partitions"))
    while True:
        while finished:
            consumer.store_offsets(offsets=[finished.pop(0)])
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            emit(error=str(message.error()))
            continue
        emit(
            position=[message.partition(), message.offset() + 1],
            key=message.key().decode(),
            payload=message.value().hex(),
            headers={name: value.decode(errors="replace") for name, value in message.headers()},
        )


def report_sends():
    while True:
        producer.poll(1)


def send(number, key, payload, headers):
    def sent(error, _):
        emit(number=number, error=error and str(error))

    producer.produce(topic, bytes.fromhex(payload), key, headers=headers, on_delivery=sent)


def obey():
    for command in map(json.loads, sys.stdin):
        if "position" in command:
            finished.append(TopicPartition(topic, *command["position"]))
        else:
            send(**command)


def fail(failure):
    print(repr(failure.exc_value), file=sys.stderr)
    os._exit(1)


threading.excepthook = fail
parent = os.getppid()
for loop in (consume, report_sends, obey):
    threading.Thread(target=loop, daemon=True).start()
# The library's calls, and an orderly exit, can wait for ever once the nodes are gone.
while os.getppid() == parent:
    time.sleep(0.5)
os._exit(0)
