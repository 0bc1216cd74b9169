"""A group consumer that prints "value offset" once a record is lag_ms old. Arguments: topic, lag_ms, NAME=VALUE..."""
import sys
import time

from confluent_kafka import Consumer

topic, lag_ms = sys.argv[1], int(sys.argv[2])
consumer = Consumer(dict(setting.split("=", 1) for setting in sys.argv[3:]))
consumer.subscribe([topic])
while True:
    message = consumer.poll(1)
    if message is None:
        continue
    if message.error():
        print(message.error(), file=sys.stderr)
        if message.error().fatal():
            sys.exit(1)
        continue
    time.sleep(max(0, (message.timestamp()[1] + lag_ms) / 1000 - time.time()))
    print(message.value().decode(), message.offset(), flush=True)
