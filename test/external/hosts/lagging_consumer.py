"""
A group consumer that prints "value offset" once a record is lag_ms old, and is replaced by a new one after lifetime_ms.
Arguments: topic, lag_ms, lifetime_ms, NAME=VALUE...
"""
import sys
import time

from confluent_kafka import Consumer

topic, lag_ms, lifetime_ms = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
config = dict(setting.split("=", 1) for setting in sys.argv[4:])


def handle(message):
    if not message.error():
        time.sleep(max(0, (message.timestamp()[1] + lag_ms) / 1000 - time.time()))
        print(message.value().decode(), message.offset(), flush=True)
    elif message.error().fatal():
        sys.exit(str(message.error()))
    else:
        print(message.error(), file=sys.stderr)


while True:
    consumer = Consumer(config)
    consumer.subscribe([topic])
    end = time.time() + lifetime_ms / 1000
    while time.time() < end:
        if (message := consumer.poll(1)) is not None:
            handle(message)
    consumer.close()
